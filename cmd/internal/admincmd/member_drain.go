package admincmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

func (cmd *memberCmd) drainCommand() *cobra.Command {
	var wait time.Duration
	var rate uint32
	c := cli.NewCommand("drain NAME", "Gracefully release a member's placements and give it no new ones",
		cobra.ExactArgs(1), func(ctx context.Context, args []string) error {
			return cmd.WithClient(func(c *lookupclient.Client) error {
				return cmd.drain(ctx, c, &apiv1.DrainMemberRequest{Name: args[0], Rate: rate}, wait)
			})
		})
	c.Long = `Stop placing identities on a member, and ask it to gradually stop and release the ones that it owns.
A released identity is placed on another member when it is next requested. berth member list shows
how many are left.

The drain survives leader changes and lasts until berth member undrain. It also ends if the member
rejoins after a restart or a lost lease. To keep a member out, use berth member block.

With --wait, the member's state is printed after the wait, even if the wait times out.`
	c.Example = `  berth member drain host-3
  berth member drain host-3 --rate 200 --wait 5m`
	c.Flags().Uint32Var(&rate, "rate", 0, "maximum placements released per second (0: no limit)")
	c.Flags().DurationVar(&wait, "wait", 0, "how long to wait until the member owns nothing (0: do not wait)")
	cmd.AddClientFlags(c)
	return c
}

func (cmd *memberCmd) undrainCommand() *cobra.Command {
	c := cli.NewCommand("undrain NAME", "Let a draining member receive placements again", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			return cmd.WithClient(func(c *lookupclient.Client) error {
				return cmd.drain(ctx, c, &apiv1.DrainMemberRequest{Name: args[0], Off: true}, 0)
			})
		})
	c.Example = "  berth member undrain host-3"
	cmd.AddClientFlags(c)
	return c
}

// drain starts or ends a drain, waits unless wait is zero, and prints the last state that it saw.
func (cmd *memberCmd) drain(ctx context.Context, c *lookupclient.Client, req *apiv1.DrainMemberRequest, wait time.Duration) error {
	call, cancel := context.WithTimeout(ctx, cmd.Timeout)
	defer cancel()
	resp, err := apiv1.NewMembersClient(c.Conn()).DrainMember(call, req)
	if err != nil {
		return err
	}
	if resp.Member == nil {
		return fmt.Errorf("member %s has already left or expired", req.Name)
	}
	if wait != 0 {
		state := &apiv1.ListMembersResponse{Members: []*apiv1.Member{resp.Member}, Read: resp.Read}
		err = awaitEmpty(ctx, cmd.App, c, state, wait, emptyGoal{
			timeout: "continues to drain", timeoutHint: "berth member list",
			reopened: "is no longer draining: it has rejoined, or the drain was canceled", needsDrain: true,
		})
		resp.Member, resp.Read = state.Members[0], state.Read
	}
	return errors.Join(err, cmd.Printer.Print(resp, func(r *output.Rows) { memberTable(r, resp.Member) }))
}
