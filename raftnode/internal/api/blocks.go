package api

import (
	"context"
	"encoding/base64"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/snapshot"
)

// blockService implements the Blocks service.
type blockService struct {
	apiv1.UnimplementedBlocksServer
	*serving.Base
}

// blockDurationMax is the longest duration of a block: a hundred years.
const blockDurationMax = 100 * 365 * 24 * time.Hour

// ListBlocks returns a page of the block list. The page token is the last subject of the previous
// page, so any server can continue the list without keeping state.
func (s *blockService) ListBlocks(ctx context.Context, req *apiv1.ListBlocksRequest) (*apiv1.ListBlocksResponse, error) {
	size := apimsg.PageSize(req.PageSize, apimsg.PageMax)
	after, err := base64.RawURLEncoding.DecodeString(req.PageToken)
	if err != nil {
		return nil, apimsg.Invalid("invalid page token: must be the next_page_token of ListBlocks")
	}
	v, err := s.QueryView(ctx, req)
	if err != nil {
		return nil, err
	}
	resp := &apiv1.ListBlocksResponse{Read: s.QueryInfo(ctx, req, v)}
	last, caller := "", access.CallerOf(ctx)
	for b := range v.BlocksAfter(string(after)) {
		if b.Member == "" && !caller.MayUse(b.Identity.Kind) {
			continue
		}
		if len(resp.Blocks) == size {
			resp.NextPageToken = base64.RawURLEncoding.EncodeToString([]byte(last))
			break
		}
		resp.Blocks, last = append(resp.Blocks, apimsg.Block(&b)), b.Key()
	}
	return resp, nil
}

// Block adds a member or an identity to the block list.
func (s *blockService) Block(ctx context.Context, req *apiv1.BlockRequest) (*apiv1.BlockResponse, error) {
	body := &fsm.Block{Subject: subjectOf(req), Reason: req.Reason, By: req.By}
	if req.Lasts != nil {
		lasts := req.Lasts.AsDuration()
		if lasts < time.Millisecond || lasts > blockDurationMax {
			return nil, apimsg.Invalid("invalid lasts %v: must be 1ms to %v", lasts, blockDurationMax)
		}
		body.Lasts = uint64(lasts.Milliseconds())
	}
	command, err := apimsg.RequestOf(req.Retry)
	if err != nil {
		return nil, err
	}
	command.Body = body
	t, r, err := s.changeBlocks(ctx, command)
	if err != nil {
		return nil, err
	}
	v := t.Group.View()
	resp := &apiv1.BlockResponse{Changed: r.Verdict == placement.Done, Read: s.ReadInfo(ctx, v)}
	if b, ok := v.Block(body.Subject); ok {
		resp.Block = apimsg.Block(&b)
	}
	if r.Entry.Owner != 0 {
		resp.Placement = apimsg.Placement(body.Identity, r.Entry, r.Owner)
	}
	return resp, nil
}

// Unblock removes an entry from the block list. It is not an error if there is none.
func (s *blockService) Unblock(ctx context.Context, req *apiv1.UnblockRequest) (*apiv1.UnblockResponse, error) {
	command, err := apimsg.RequestOf(req.Retry)
	if err != nil {
		return nil, err
	}
	command.Body = &fsm.Unblock{Subject: subjectOf(req)}
	t, r, err := s.changeBlocks(ctx, command)
	if err != nil {
		return nil, err
	}
	return &apiv1.UnblockResponse{Changed: r.Verdict == placement.Done, Read: s.ReadInfo(ctx, t.Group.View())}, nil
}

// subjectOf returns the member or identity that a request names.
func subjectOf(req interface {
	GetMember() string
	GetKind() string
	GetKey() string
}) snapshot.Subject {
	return snapshot.Subject{
		Member:   placement.MemberID(req.GetMember()),
		Identity: placement.Identity{Kind: req.GetKind(), Key: req.GetKey()},
	}
}

// changeBlocks proposes a change to the block list.
func (s *blockService) changeBlocks(ctx context.Context, command fsm.Command) (serving.Leader, fsm.Result, error) {
	t, err := s.RequireLeader()
	if err != nil {
		return t, fsm.Result{}, err
	}
	r, err := t.Propose(ctx, command)
	if err != nil {
		return t, r, err
	}
	if r.Verdict == placement.NotBlocked {
		return t, r, nil
	}
	return t, r, apimsg.VerdictError(placement.Identity{}, &r)
}
