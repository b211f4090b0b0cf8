package clientcmd

import (
	"context"
	"time"

	"github.com/schollz/progressbar/v3"
	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/internal/tally"
	"github.com/berth/berth/lookupclient/apiv1"
)

// countByListing computes the response to req from lists, of which it holds one page at a time.
func (cmd *countCmd) countByListing(
	ctx context.Context, conn grpc.ClientConnInterface, req *apiv1.CountRequest,
) (*apiv1.CountResponse, error) {
	in := &tally.Input{Counts: map[tally.Cell]uint32{}}
	list := &apiv1.ListRequest{
		Kind: req.Kind, Member: req.Member, Phase: req.Phase, Prefix: req.Prefix, Unsettled: req.Unsettled, PageSize: pageMax,
	}
	if cmd.grouping.ByOwner() {
		list.Member = "" // a member's share depends on what the others own
		if err := cmd.fetchOwners(ctx, conn, in); err != nil {
			return nil, err
		}
	}
	progress := cmd.NewProgress("counting", 0, progressbar.OptionShowCount())
	defer progress.Done()
	var read *apiv1.Read
	for more := true; more; more = list.PageToken != "" {
		page, err := cmd.fetchPage(ctx, apiv1.NewPlacementsClient(conn), list)
		if err != nil {
			return nil, err
		}
		for _, p := range page.Placements {
			in.Counts[tally.Cell{Kind: p.Kind, Member: p.Member, Incarnation: p.Incarnation, Phase: p.Phase}]++
		}
		progress.Add(len(page.Placements))
		read, list.PageToken = page.Read, page.NextPageToken
	}
	resp, err := cmd.grouping.Count(req, in)
	if err != nil {
		return nil, cli.Usagef("%w", err)
	}
	resp.Read = read
	return resp, nil
}

// fetchPage returns a page of placements or, with --kept, of kept identities.
func (cmd *countCmd) fetchPage(ctx context.Context, api apiv1.PlacementsClient, req *apiv1.ListRequest) (*apiv1.ListResponse, error) {
	if !cmd.kept {
		return callWithin(ctx, cmd.Timeout, api.List, req)
	}
	kept, err := callWithin(ctx, cmd.Timeout, api.ListKept, keptRequest(req))
	if err != nil {
		return nil, err
	}
	page := &apiv1.ListResponse{Read: kept.Read, NextPageToken: kept.NextPageToken}
	for _, k := range kept.Kept {
		page.Placements = append(page.Placements, k.Placement)
	}
	return page, nil
}

// fetchOwners sets the members and the kinds of in. A server lists only the kinds that the caller may see.
func (cmd *countCmd) fetchOwners(ctx context.Context, conn grpc.ClientConnInterface, in *tally.Input) error {
	var req apiv1.ListKindsRequest
	for more := true; more; more = req.PageToken != "" {
		page, err := callWithin(ctx, cmd.Timeout, apiv1.NewKindsClient(conn).ListKinds, &req)
		if err != nil {
			return err
		}
		in.Kinds = append(in.Kinds, page.Kinds...)
		req.PageToken = page.NextPageToken
	}
	members, err := callWithin(ctx, cmd.Timeout, apiv1.NewMembersClient(conn).ListMembers, &apiv1.ListMembersRequest{})
	in.Members = members.GetMembers()
	return err
}

// unaryMethod is a method of a generated gRPC client.
type unaryMethod[Req, Resp any] func(context.Context, Req, ...grpc.CallOption) (Resp, error)

// callWithin makes one call with its own timeout.
func callWithin[Req, Resp any](ctx context.Context, timeout time.Duration, call unaryMethod[Req, Resp], req Req) (Resp, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return call(ctx, req)
}
