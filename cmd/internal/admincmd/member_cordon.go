package admincmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// cordonCmd implements berth member cordon and uncordon.
type cordonCmd struct {
	*cli.App
	off    bool
	labels map[string]string
	force  bool
	wait   time.Duration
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
		if (len(args) == 0) == (len(cmd.labels) == 0) {
			return cli.Usagef("give either a member's name or --label")
		}
		return cmd.WithClient(func(c *lookupclient.Client) error { return cmd.run(ctx, c, args) })
	})
	c.Flags().StringToStringVar(&cmd.labels, "label", nil, "select all members that have these labels, KEY=VALUE")
	cli.IgnoreEnvironment(c.Flags(), "label") // in a member's container, BERTH_LABEL holds its own labels
	cmd.AddClientFlags(c)
	return c
}

// run changes the members, waits if it should, and prints their last state. After an error, it prints
// those that it has changed.
func (cmd *cordonCmd) run(ctx context.Context, c *lookupclient.Client, args []string) (err error) {
	var targets []*apiv1.Member
	if len(args) == 1 {
		targets = []*apiv1.Member{{Name: args[0]}}
	} else if targets, err = cmd.selectByLabel(ctx, c); err != nil {
		return err
	}
	state := &apiv1.ListMembersResponse{}
	err = cmd.apply(ctx, c, targets, state)
	if len(state.Members) == 0 {
		return err
	}
	if err == nil && cmd.wait != 0 {
		err = awaitEmpty(ctx, cmd.App, c, state, cmd.wait, emptyGoal{
			labels: cmd.labels, timeout: "stays cordoned", timeoutHint: "to stop the rest: berth member drain NAME",
			reopened: "is no longer cordoned: it has rejoined, or the cordon was ended",
		})
	}
	return errors.Join(err, output.List(&cmd.Printer, state, state.Members, func(r *output.Rows) { memberTable(r, state.Members...) }))
}

// apply changes the targets, and adds them to state. It skips one that has ended since a label
// selected it, unless all have.
func (cmd *cordonCmd) apply(
	ctx context.Context, c *lookupclient.Client, targets []*apiv1.Member, state *apiv1.ListMembersResponse,
) (ended error) {
	for _, m := range targets {
		call, cancel := context.WithTimeout(ctx, cmd.Timeout)
		req := &apiv1.CordonMemberRequest{Name: m.Name, Incarnation: m.Incarnation, Off: cmd.off}
		resp, err := apiv1.NewMembersClient(c.Conn()).CordonMember(call, req)
		cancel()
		switch e, _ := errors.AsType[*lookupclient.Error](err); {
		case e != nil && (e.Reason == apiv1.ReasonMemberUnknown || e.Reason == apiv1.ReasonMemberExpired):
			ended = err
		case err != nil:
			return err
		case resp.Member == nil:
			ended = fmt.Errorf("member %s has already left or expired", m.Name)
		default:
			state.Members, state.Read = append(state.Members, resp.Member), resp.Read
		}
	}
	if len(state.Members) > 0 {
		return nil
	}
	return ended
}

// selectByLabel returns the current incarnations that have the labels.
func (cmd *cordonCmd) selectByLabel(ctx context.Context, c *lookupclient.Client) ([]*apiv1.Member, error) {
	ctx, cancel := context.WithTimeout(ctx, cmd.Timeout)
	defer cancel()
	list, err := apiv1.NewMembersClient(c.Conn()).ListMembers(ctx, &apiv1.ListMembersRequest{})
	if err != nil {
		return nil, err
	}
	var selected, others []*apiv1.Member
	for _, m := range list.Members {
		switch {
		case m.State != apiv1.Member_LIVE && m.State != apiv1.Member_DRAINING && m.State != apiv1.Member_BLOCKED:
		case hasLabels(m, cmd.labels):
			selected = append(selected, m)
		default:
			others = append(others, m)
		}
	}
	if len(selected) == 0 {
		return nil, &cli.ExitError{
			Status: cli.ExitNotFound,
			Err:    errors.New("no member matches --label"),
			Hint:   "berth member list -o json shows the labels",
		}
	}
	if cmd.off || cmd.force {
		return selected, nil
	}
	stranded, err := strandedKinds(ctx, c, selected, others)
	if err != nil {
		return nil, err
	}
	if len(stranded) > 0 {
		return nil, &cli.ExitError{
			Status: cli.ExitOther, Hint: "start other members first, or add --force",
			Err: fmt.Errorf("no member would be eligible for %s; nothing was changed", strings.Join(stranded, ", ")),
		}
	}
	return selected, nil
}

// strandedKinds returns the kinds that have an eligible member among selected, and none among others.
func strandedKinds(ctx context.Context, c *lookupclient.Client, selected, others []*apiv1.Member) (names []string, err error) {
	for req := (&apiv1.ListKindsRequest{}); ; {
		page, err := apiv1.NewKindsClient(c.Conn()).ListKinds(ctx, req)
		if err != nil {
			return nil, err
		}
		for _, k := range page.Kinds {
			eligible := func(m *apiv1.Member) bool {
				return takesPlacements(m) && slices.Contains(m.Kinds, k.Name) && hasLabels(m, k.Require)
			}
			if slices.ContainsFunc(selected, eligible) && !slices.ContainsFunc(others, eligible) {
				names = append(names, k.Name)
			}
		}
		req.PageToken = page.NextPageToken
		if req.PageToken == "" {
			return names, nil
		}
	}
}

func takesPlacements(m *apiv1.Member) bool { return m.State == apiv1.Member_LIVE && !m.Cordoned }

func hasLabels(m *apiv1.Member, labels map[string]string) bool {
	for name, want := range labels {
		if value, ok := m.Labels[name]; !ok || value != want {
			return false
		}
	}
	return true
}
