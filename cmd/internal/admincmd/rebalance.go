package admincmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/snapshot"
)

const (
	// parallelMovesMax bounds --at-once. All clients of a cluster share the limit of
	// snapshot.MovesMax moves in progress.
	parallelMovesMax = snapshot.MovesMax / 16
	// rateMax bounds --rate. No cluster reaches it.
	rateMax = 1_000_000
)

// Rebalance returns the command berth rebalance.
func Rebalance(a *cli.App) *cobra.Command {
	r := &rebalanceCmd{App: a}
	c := cli.NewCommand("rebalance", "Move placements until each member owns its share", cobra.NoArgs,
		func(ctx context.Context, _ []string) error {
			return r.run(ctx)
		})
	c.Long = `Move placements until each member owns close to its share of each kind, based on weight and
capacity. Each move works like berth move: the owner stops and releases the identity, and then the
new member gets it. A member that joins takes nothing from the others, so this is how it gets its
share. To have the leader do this continuously, see berth rebalancer.

Only live members that are eligible for a kind are considered. Nothing moves if every member is
within --within percent of its share of each kind and of its total, and none is empty while another
has two. Kinds with the prefer-local strategy, or that the leader rebalances by requests, are
rebalanced only if --kind names them. The kind's strategy decides which identities move,
and where.

The plan is computed once, from the current state, and does not change while it is executed. After
an interrupt, the command waits up to 10s for the moves in flight. Run it again to continue: it
finishes the started moves and plans the rest. A rejected move is reported, and its identity stays
where it is.`
	c.Example = `  berth rebalance --dry-run
  berth rebalance --kind cart --rate 50 --max-moves 1000
  berth rebalance --within 5 -o jsonl`
	f := c.Flags()
	f.StringVar(&r.options.Kind, "kind", "", "only this kind")
	cli.SetSyntax(f, cli.Filter, "kind")
	f.Uint32Var(&r.options.Within, "within", 10, "tolerated deviation from a member's share, in percent; one identity is tolerated")
	f.IntVar(&r.options.Most, "max-moves", 10_000, "maximum number of placements to move")
	f.Uint32Var(&r.rate, "rate", 100, "maximum moves started per second (0: limited only by --at-once)")
	f.IntVar(&r.parallel, "at-once", 16, "maximum moves in flight")
	cli.AddAlias(f, "at-once", "parallel")
	f.DurationVar(&r.wait, "wait", time.Minute, "how long to wait for one move")
	f.BoolVar(&r.dryRun, "dry-run", false, "only print the plan")
	a.AddClientFlags(c)
	return c
}

// rebalanceCmd implements berth rebalance.
type rebalanceCmd struct {
	*cli.App
	options  fsm.Rebalancing
	rate     uint32
	parallel int
	wait     time.Duration
	dryRun   bool

	result   apiv1.Rebalance
	failures cli.Failures
}

func (r *rebalanceCmd) run(ctx context.Context) error {
	switch {
	case r.parallel < 1 || r.parallel > parallelMovesMax:
		return cli.Usagef("invalid --at-once %d: must be between 1 and %d", r.parallel, parallelMovesMax)
	case r.rate > rateMax:
		return cli.Usagef("invalid --rate %d: must be at most %d", r.rate, rateMax)
	case r.options.Within > fsm.RebalanceWithinMax:
		return cli.Usagef("invalid --within %d: must be at most %d", r.options.Within, fsm.RebalanceWithinMax)
	case r.options.Most < 1 || r.options.Most > fsm.RebalanceMovesMax:
		return cli.Usagef("invalid --max-moves %d: must be between 1 and %d", r.options.Most, fsm.RebalanceMovesMax)
	case r.wait <= 0:
		return cli.Usagef("invalid --wait %v: must be greater than 0", r.wait)
	}
	return r.WithClient(func(c *lookupclient.Client) error {
		v, err := fetchState(ctx, r.App, c, apiv1.Level_LEADER)
		if err != nil {
			return err
		}
		var plan *fsm.Rebalanced
		r.WithSpinner("planning", func() { plan, err = fsm.Rebalance(v, r.options) })
		if invalid, ok := errors.AsType[*fsm.RebalanceError](err); ok {
			return cli.Usagef("%s", invalid.Rule)
		}
		if err != nil {
			return err
		}
		moves := r.summarize(v, plan)
		if err := r.printPlan(moves); err != nil {
			return err
		}
		if !r.dryRun && len(moves) > 0 {
			err = r.execute(ctx, c, moves)
		}
		if r.Printer.Format == output.JSON {
			err = errors.Join(r.Printer.Print(&r.result, nil), err)
		}
		return err
	})
}

// plannedMove is one move of the plan.
type plannedMove struct {
	request lookupclient.MoveRequest
	line    *apiv1.RebalanceMove
}

// summarize records the plan in r.result and returns its moves. Moves that were already in progress
// come first.
func (r *rebalanceCmd) summarize(v *snapshot.View, p *fsm.Rebalanced) (moves []plannedMove) {
	r.result.Cluster, r.result.Index, r.result.Within = v.Cluster.ID, v.Index, r.options.Within
	for _, k := range p.Kinds {
		kind := &apiv1.Rebalance_Kind{Name: k.Kind, Strategy: k.Strategy, Uneven: uint32(k.Uneven)}
		for _, m := range k.Members {
			kind.Members = append(kind.Members, &apiv1.Rebalance_Member{
				Name:   string(m.Member.ID),
				Weight: m.Member.Weight,
				Before: uint64(m.Before),
				Share:  uint64(m.Share),
				After:  uint64(m.After),
			})
		}
		r.result.Kinds = append(r.result.Kinds, kind)
	}
	for _, m := range p.Begun {
		moves = append(moves, plannedMove{lookupclient.MoveRequest{Identity: m.Identity, To: m.To}, &apiv1.RebalanceMove{
			Kind: m.Identity.Kind, Key: m.Identity.Key, To: string(m.To), Reason: "begun", Outcome: apiv1.RebalanceMove_PLANNED,
		}})
	}
	for _, m := range p.Moves {
		request := lookupclient.MoveRequest{Identity: m.Identity, To: m.To.ID, Epoch: m.Epoch}
		moves = append(moves, plannedMove{request, &apiv1.RebalanceMove{
			Kind:    m.Identity.Kind,
			Key:     m.Identity.Key,
			From:    string(m.From.ID),
			To:      string(m.To.ID),
			Reason:  m.Reason.String(),
			Outcome: apiv1.RebalanceMove_PLANNED,
		}})
	}
	r.result.Planned, r.result.Begun = uint64(len(moves)), uint64(len(p.Begun))
	return moves
}

// printPlan prints the plan as a table or, for --dry-run with jsonl, as one line per move. With -o
// json the plan is part of the final document.
func (r *rebalanceCmd) printPlan(moves []plannedMove) error {
	switch {
	case r.Printer.Format == output.Table:
		return r.Printer.Table(func(rows *output.Rows) { rebalanceTable(rows, &r.result) })
	case r.Printer.Format == output.JSONL && r.dryRun:
		for _, m := range moves {
			if err := r.Printer.Print(m.line, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

func rebalanceTable(r *output.Rows, p *apiv1.Rebalance) {
	comma := func(n uint64) string { return humanize.Comma(int64(n)) }
	more := ""
	if p.Begun > 0 {
		more = fmt.Sprintf(", %s of them already in progress", comma(p.Begun))
	}
	r.Line("as of index %d: %s to be moved%s, so that every member is within %d%% of its share", p.Index, comma(p.Planned), more, p.Within)
	if len(p.Kinds) == 0 {
		return
	}
	r.Line("")
	r.Row("KIND", "STRATEGY", "MEMBER", "WEIGHT", "OWNS", "SHARE", "AFTER")
	uneven := 0
	for _, k := range p.Kinds {
		if !slices.ContainsFunc(k.Members, func(m *apiv1.Rebalance_Member) bool { return m.Before > 0 }) {
			continue // the kind has no placements
		}
		for _, m := range k.Members {
			r.Row(k.Name, k.Strategy, m.Name, m.Weight, comma(m.Before), comma(m.Share), comma(m.After))
		}
		if k.Uneven > 0 {
			uneven++
		}
	}
	if uneven > 0 {
		r.Line("")
		r.Line("kinds that remain unbalanced: %d (they need more than --max-moves, or their identities cannot move)", uneven)
	}
}
