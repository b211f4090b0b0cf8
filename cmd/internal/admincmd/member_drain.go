package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// drainPollInterval is how often drain --wait checks the member's state.
const drainPollInterval = 300 * time.Millisecond

func (cmd *memberCmd) drainCommand() *cobra.Command {
	var wait time.Duration
	var rate uint32
	c := cli.NewCommand("drain NAME", "Gracefully release a member's placements and give it no new ones", cobra.ExactArgs(1), func(ctx context.Context, args []string) error {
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
	c := cli.NewCommand("undrain NAME", "Let a draining member receive placements again", cobra.ExactArgs(1), func(ctx context.Context, args []string) error {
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
		err = cmd.awaitDrained(ctx, c, resp, wait)
	}
	return errors.Join(err, cmd.Printer.Print(resp, func(r *output.Rows) { memberTable(r, resp.Member) }))
}

// latestIncarnation returns the newest incarnation of a member in a list. If the list has none,
// the member has left or expired; the result then has no state and owns nothing.
func latestIncarnation(list []*apiv1.Member, last *apiv1.Member) *apiv1.Member {
	var latest *apiv1.Member
	for _, m := range list {
		if m.Name == last.Name && m.Incarnation >= latest.GetIncarnation() {
			latest = m
		}
	}
	if latest == nil {
		latest = proto.CloneOf(last)
		latest.State, latest.LeaseLeft, latest.Settled, latest.Pending = apiv1.Member_UNSPECIFIED, nil, 0, 0
	}
	return latest
}

// awaitDrained waits until no incarnation of a member owns anything, and no server can still return
// the member as an owner. It keeps state up to date.
func (cmd *memberCmd) awaitDrained(ctx context.Context, c *lookupclient.Client, state *apiv1.DrainMemberResponse, wait time.Duration) error {
	name := state.Member.Name
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	logWaiting := cmd.WaitLogger()
	released := uint64(0) // the log index at which the member first owned nothing
	for {
		resp, err := apiv1.NewMembersClient(c.Conn()).ListMembers(ctx, &apiv1.ListMembersRequest{})
		if err != nil && ctx.Err() == nil {
			return err
		}
		if err == nil {
			state.Member, state.Read = latestIncarnation(resp.Members, state.Member), resp.Read
		}
		left := int64(0)
		for _, m := range resp.GetMembers() {
			if m.Name != name {
				continue
			}
			if m.State == apiv1.Member_LIVE {
				return &cli.ExitError{Status: cli.ExitLost, Err: fmt.Errorf("%s is no longer draining: it has rejoined, or the drain was canceled", name), Hint: "run the command again, or keep the member out: berth member block " + name}
			}
			left += int64(m.Settled) + int64(m.Pending)
		}
		switch {
		case err != nil:
		case left > 0:
			released = 0
			logWaiting(fmt.Sprintf("%s placements to be released", humanize.Comma(left)))
		default:
			if released = cmp.Or(released, resp.GetRead().GetIndex()); resp.CompleteIndex >= released {
				cmd.Logf("%s owns nothing", name)
				return nil
			}
			logWaiting("a server that may still return the released placements")
		}
		select {
		case <-time.After(drainPollInterval):
		case <-ctx.Done():
			return &cli.ExitError{Status: cli.ExitUnsettled, Err: fmt.Errorf("timed out after %v: %s still owns placements and continues to drain", wait, name), Hint: "berth member list"}
		}
	}
}
