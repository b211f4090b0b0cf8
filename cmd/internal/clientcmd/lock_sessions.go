package clientcmd

import (
	"context"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/cmd/internal/source"
	"github.com/berth/berth/lookupclient/apiv1"
)

func (cmd *lockCmd) sessionsCommand() *cobra.Command {
	var from source.Flags
	var limit uint32
	var all bool
	var req apiv1.ListSessionsRequest
	c := cli.NewCommand("sessions", "List lock sessions", cobra.NoArgs, func(ctx context.Context, _ []string) error {
		if limit == 0 {
			return cli.Usagef("invalid --limit 0: must be at least 1; use --all for no limit")
		}
		return from.Read(cmd.App, func(conn grpc.ClientConnInterface) error { return cmd.listSessions(ctx, conn, &req, limit, all) })
	})
	c.Long = `List open sessions, oldest first. Each page is read separately, so the pages may show different
states.

A session ends when its owner closes it or does not renew it within its TTL. With TLS, the owner is
the CALLER that opened it. No other caller can use or close it, because its locks could then have
two holders. A session without a CALLER has no such protection.`
	c.Flags().Uint32Var(&limit, "limit", 50, "maximum number of sessions to show")
	c.Flags().BoolVar(&all, "all", false, "show all sessions")
	c.Flags().StringVar(&req.PageToken, "page", "", "page token from a previous list")
	from.AddTo(c)
	cmd.AddClientFlags(c)
	return c
}

func (cmd *lockCmd) listSessions(
	ctx context.Context, conn grpc.ClientConnInterface, req *apiv1.ListSessionsRequest, limit uint32, showAll bool,
) error {
	var all apiv1.ListSessionsResponse
	err := paginate(limit, showAll, func(size uint32) (n int, more bool, err error) {
		ctx, cancel := context.WithTimeout(ctx, cmd.Timeout)
		defer cancel()
		req.PageSize = size
		resp, err := apiv1.NewSessionsClient(conn).ListSessions(ctx, req)
		if err != nil {
			return 0, false, err
		}
		all.Sessions, all.Read, all.NextPageToken = append(all.Sessions, resp.Sessions...), resp.Read, resp.NextPageToken
		req.PageToken = resp.NextPageToken
		return len(resp.Sessions), req.PageToken != "", nil
	})
	if err != nil {
		return err
	}
	err = output.List(&cmd.Printer, &all, all.Sessions, func(r *output.Rows) {
		row := output.WithCaller(r, all.Sessions)
		row("CALLER", "SESSION", "HOLDER", "TTL", "LEFT", "LOCKS")
		for _, s := range all.Sessions {
			lease := "-"
			if s.LeaseLeft != nil {
				lease = s.LeaseLeft.AsDuration().Round(100 * time.Millisecond).String()
			}
			row(s.Caller, s.Id, s.Holder, s.Ttl.AsDuration(), lease, s.Claims)
		}
	})
	if err == nil && all.NextPageToken != "" {
		noteMore(cmd.App, "showing %s; for more, use --page %s, or --all", humanize.Comma(int64(len(all.Sessions))), all.NextPageToken)
	}
	return err
}
