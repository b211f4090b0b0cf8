package clientcmd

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
	"github.com/berth/berth/placement"
)

// moveCmd implements berth move.
type moveCmd struct {
	*cli.App
}

// Move returns the command berth move.
func Move(a *cli.App) *cobra.Command {
	cmd := &moveCmd{App: a}
	var to string
	var epoch uint64
	var wait time.Duration
	c := cli.NewCommand("move ID", "Move an identity to another member, with a new epoch", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			ids, err := cli.ParseIdentities(args)
			if err != nil {
				return err
			}
			if to == "" {
				return cli.Usagef("--to is required: name a member from berth member list")
			}
			r := lookupclient.MoveRequest{Identity: ids[0], To: placement.MemberID(to), Epoch: placement.Epoch(epoch)}
			return a.WithClient(func(c *lookupclient.Client) error { return cmd.move(ctx, c, r, wait) })
		})
	c.Long = `Ask the owner of an identity to stop and release it, then place it on the given member. berth never
takes an identity from a member that may still act, so if the owner does not respond, the move waits
until its lease expires. The command reports what it is waiting for.

If the command stops waiting, the move stays in effect: the next request to place the identity puts
it on the target member. The move is canceled if the identity is removed or the target member leaves
or expires. The identity then has no owner until it is placed again.`
	c.Example = `  berth move cart/42 --to host-2
  berth move cart/42 --to host-2 --epoch 18423    # only if the epoch is unchanged`
	c.Flags().StringVar(&to, "to", "", "target member (required)")
	c.Flags().Uint64Var(&epoch, "epoch", 0, "move only the placement with this epoch (0: any epoch)")
	c.Flags().DurationVar(&wait, "wait", time.Minute, "how long to wait until the new placement is settled (0: at most one second)")
	a.AddClientFlags(c)
	return c
}

func (cmd *moveCmd) move(ctx context.Context, c *lookupclient.Client, r lookupclient.MoveRequest, wait time.Duration) error {
	ctx, waiting, cancel := cmd.WaitContext(ctx, wait)
	defer cancel()
	r.OnWaiting = waiting
	p, err := c.Move(ctx, r)
	if errors.Is(err, context.DeadlineExceeded) {
		return &cli.ExitError{
			Status: cli.ExitUnsettled,
			Err:    fmt.Errorf("timed out after %v: %w", wait, err),
			Hint:   "run the command again to keep waiting, or check the owner: berth member list",
		}
	}
	if err != nil {
		return err
	}
	if p.Member != r.To {
		cmd.Logf("note: the identity was placed on %s, because %s has refused it, has failed to load it, or is no longer eligible",
			p.Member, r.To)
	}
	resp := &apiv1.MoveResponse{Done: true, Placement: &apiv1.Placement{
		Kind:     p.Identity.Kind,
		Key:      p.Identity.Key,
		Phase:    apiv1.Placement_SETTLED,
		Member:   string(p.Member),
		Address:  p.Address,
		Epoch:    uint64(p.Epoch),
		Draining: p.Draining,
	}}
	return cmd.Printer.Print(resp, func(rows *output.Rows) {
		rows.Row("IDENTITY", "PHASE", "MEMBER", "ADDRESS", "EPOCH")
		rows.Row(p.Identity, phaseText(resp.Placement.Phase), p.Member, p.Address, uint64(p.Epoch))
	})
}
