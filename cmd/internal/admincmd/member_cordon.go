package admincmd

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// cordonCmd implements berth member cordon and uncordon.
type cordonCmd struct {
	*cli.App
	off      bool
	selector labelSelector
	force    bool
	wait     time.Duration
}

func cordonCommand(a *cli.App) *cobra.Command {
	cmd := &cordonCmd{App: a}
	c := cmd.command("cordon", "Give a member no new placements, and let it keep those that it has")
	c.Long = `Stop placing identities on a member. It keeps and serves the ones that it owns, so running matches,
calls or responses can finish. Always-on identities never finish: move them, or drain the member.

The cordon survives leader changes and lasts until berth member uncordon. It also ends if the member
rejoins after a restart or a lost lease. It needs feature level 4.

Start all new members before you cordon the old ones, or the first new one gets too much.`
	c.Example = `  berth member cordon game-3 --wait 1h
  berth member cordon --label version=v1`
	c.Flags().BoolVar(&cmd.force, "force", false, "with --label, proceed even if a kind is left without an eligible member")
	c.Flags().DurationVar(&cmd.wait, "wait", 0, "how long to wait until the members own nothing (0: do not wait)")
	return c
}

func uncordonCommand(a *cli.App) *cobra.Command {
	c := (&cordonCmd{App: a, off: true}).command("uncordon", "Let a cordoned member receive placements again")
	c.Example = `  berth member uncordon game-3
  berth member uncordon --label version=v1`
	return c
}

func (cmd *cordonCmd) command(name, short string) *cobra.Command {
	c := cli.NewCommand(name+" [NAME]", short, cobra.MaximumNArgs(1), func(ctx context.Context, args []string) error {
		if err := cmd.selector.checkArgs(args); err != nil {
			return err
		}
		if err := cmd.selector.checkKeys(); err != nil {
			return err
		}
		return cmd.WithClient(func(c *lookupclient.Client) error { return cmd.run(ctx, c, args) })
	})
	cmd.selector.addTo(c.Flags())
	cmd.AddClientFlags(c)
	return c
}

// run changes the members, waits if it should, and prints their last state.
func (cmd *cordonCmd) run(ctx context.Context, c *lookupclient.Client, args []string) error {
	targets, err := cmd.targets(ctx, c, args)
	if err != nil {
		return err
	}
	cordon := func(ctx context.Context, m *apiv1.Member) (memberResponse, error) {
		req := &apiv1.CordonMemberRequest{Name: m.Name, Incarnation: m.Incarnation, Off: cmd.off}
		return apiv1.NewMembersClient(c.Conn()).CordonMember(ctx, req)
	}
	state, err := changeMembers(ctx, cmd.Timeout, targets, cordon)
	if err == nil && cmd.wait != 0 {
		err = awaitEmpty(ctx, cmd.App, c, state, cmd.wait, emptyGoal{
			labels: cmd.selector.labels, timeout: "stays cordoned", timeoutHint: "to stop the rest: berth member drain NAME",
			reopened: "is no longer cordoned: it has rejoined, or the cordon was ended",
		})
	}
	return errors.Join(err, printChanged(cmd.App, state))
}

// targets returns the member that args names, or those that have the labels.
func (cmd *cordonCmd) targets(ctx context.Context, c *lookupclient.Client, args []string) ([]*apiv1.Member, error) {
	if len(args) == 1 {
		return []*apiv1.Member{{Name: args[0]}}, nil
	}
	members, err := allMembers(ctx, cmd.App, c)
	if err != nil {
		return nil, err
	}
	var guard *strandGuard
	if !cmd.off && !cmd.force {
		// An unhealthy member counts: a cordon stops no identity, and scripts depend on its success.
		guard = &strandGuard{removes: takesPlacements}
	}
	return selectMembers(ctx, cmd.App, c, members, cmd.selector.labels, guard)
}
