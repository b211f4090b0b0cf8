package admincmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

func (cmd *memberCmd) expireCommand() *cobra.Command {
	var wait time.Duration
	c := cli.NewCommand("expire NAME", "Expire a member as soon as its lease allows", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			return cmd.WithClient(func(c *lookupclient.Client) error { return cmd.expire(ctx, c, args[0], wait) })
		})
	c.Long = `Tell a member to stop all activations, and stop renewing its lease. The member expires once its
lease has certainly run out, whether or not it responded. Its identities are not placed elsewhere
before that.

A healthy process rejoins immediately as a new incarnation. To keep it out, block it first.`
	c.Example = "  berth member expire host-3"
	c.Flags().DurationVar(&wait, "wait", time.Minute, "how long to wait for the lease to expire (0: at most one second)")
	cmd.AddClientFlags(c)
	return c
}

func (cmd *memberCmd) expire(ctx context.Context, c *lookupclient.Client, name string, wait time.Duration) error {
	ctx, waiting, cancel := cmd.WaitContext(ctx, wait)
	defer cancel()
	api := apiv1.NewMembersClient(c.Conn())
	list, err := api.ListMembers(ctx, &apiv1.ListMembersRequest{})
	if err != nil {
		return err
	}
	// Name the incarnations, so that a retry cannot expire the one with which the process rejoins.
	// If there are none, the server reports that.
	req := &apiv1.ExpireMemberRequest{Name: name, Wait: durationpb.New(500 * time.Millisecond)}
	for _, m := range list.Members {
		if m.Name == name && m.LeaseLeft != nil {
			req.Incarnations = append(req.Incarnations, m.Incarnation)
		}
	}
	for {
		resp, err := api.ExpireMember(ctx, req)
		switch {
		case err != nil && !errors.Is(context.Cause(ctx), context.DeadlineExceeded):
			return err
		case err != nil:
			return &cli.ExitError{
				Status: cli.ExitUnsettled,
				Err:    fmt.Errorf("timed out after %v: the lease of %s has not expired yet", wait, name),
				Hint:   "run the command again to keep waiting",
			}
		case resp.Done:
			return cmd.Printer.Print(resp, func(r *output.Rows) {
				r.Row("MEMBER", "INCARNATION", "STATE")
				for _, inc := range resp.Incarnations {
					r.Row(name, inc, "expired")
				}
			})
		}
		waiting(resp.WaitsFor)
		req.Incarnations = resp.Incarnations
	}
}
