package admincmd

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/cmd/internal/source"
	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// Plan returns the command berth plan.
func Plan(a *cli.App) *cobra.Command {
	p := &planCmd{App: a}
	c := cli.NewCommand("plan", "Predict which identities a membership change would move", cobra.NoArgs,
		func(ctx context.Context, _ []string) error {
			return p.run(ctx)
		})
	c.Long = `Predict which identities would move if members left, joined or changed their weights. Nothing is
changed: the state is fetched from the cluster or read from a file, and the change is applied to a
copy by the same code that runs in the cluster.

When a member leaves, its identities are released, and each is placed again when it is next
requested. Those are the identities that move. A member that joins, or rejoins with another weight,
takes nothing from live members, except through the rebalancer: the prediction includes its moves,
without load figures. --remove and --weight for the same member simulate its restart.
--replace-all releases and places every identity, which shows where all of them would go.

The CERTAIN column shows how reliable the prediction is for each kind:
  always     the owners depend only on the members
  in-order   the owners depend on load (balanced, least-loaded, capacities); the prediction assumes
             that identities are placed in ascending order
  drawn      the owners depend on the log index (random-by-index) or on which identities the
             rebalancer picks, so this is only an example

All predictions assume that nothing else changes in the meantime.`
	c.Example = `  berth plan --remove m3
  berth plan --remove m3 --weight m1=200 --add m9,kinds=cart+room,weight=100,labels=zone=a
  berth plan --snapshot before.berth --add m9 --replace-all -o jsonl`
	f := c.Flags()
	f.StringSliceVar(&p.remove, "remove", nil, "members that leave")
	cli.SetSyntax(f, cli.Words, "remove")
	f.StringSliceVar(&p.weights, "weight", nil, "members that rejoin with another weight, NAME=WEIGHT")
	f.StringArrayVar(&p.add, "add", nil,
		"member that joins, NAME[,kinds=A+B][,weight=N][,capacity=N][,address=HOST:PORT][,labels=A=B+C=D]; "+
			"by default it hosts all kinds")
	f.StringVar(&p.kind, "kind", "", "only show this kind")
	cli.SetSyntax(f, cli.Filter, "kind")
	f.BoolVar(&p.change.ReplaceAll, "replace-all", false, "assume that every identity is released and placed again")
	f.StringVar(&p.near, "near", "", "origin of the requests: a member NAME, or LABEL=VALUE of the nearby members")
	f.StringVar(&p.file, "snapshot", "", "read the state from this snapshot file (default: from the cluster)")
	p.from.AddConsistencyTo(c)
	a.AddClientFlags(c)
	return c
}

// planCmd implements berth plan.
type planCmd struct {
	*cli.App
	remove, weights, add []string
	kind, near, file     string
	from                 source.Flags
	change               fsm.WhatIf
}

func (p *planCmd) run(ctx context.Context) error {
	if len(p.remove)+len(p.weights)+len(p.add) == 0 && !p.change.ReplaceAll {
		return cli.Usagef("nothing would change: specify --remove, --weight, --add or --replace-all")
	}
	if n := cli.ParseNear(p.near); n != nil {
		p.change.Near = placement.Near{Member: placement.MemberID(n.Member), Label: placement.Label{Name: n.Label, Value: n.Value}}
		if err := p.change.Near.Validate(); err != nil {
			return cli.Usagef("invalid --near %.80q: %v", p.near, err)
		}
	}
	v, origin, err := p.loadView(ctx)
	if err != nil {
		return err
	}
	if p.kind != "" && !v.HasKind(p.kind) {
		return cli.Usagef("invalid --kind %.80q: the cluster has no such kind", p.kind)
	}
	if err := p.parseMemberFlags(v); err != nil {
		return err
	}
	var predicted *fsm.Prediction
	p.WithSpinner("predicting", func() { predicted, err = fsm.Predict(v, p.change) })
	if _, ok := errors.AsType[*fsm.WhatIfError](err); ok {
		return cli.Usagef("%v", err)
	}
	if err != nil {
		return err
	}
	if origin != "" { // not earlier, because an error must be the only document on standard error
		source.NoteStale(p.App, origin, v.Index)
	}
	if p.Printer.Format == output.JSONL {
		return p.printMoves(predicted)
	}
	plan := p.summarize(predicted)
	return p.Printer.Print(plan, func(r *output.Rows) { planTable(r, plan) })
}

// loadView returns the current state, from --snapshot or from the cluster. origin is set if it may be old.
func (p *planCmd) loadView(ctx context.Context) (v *snapshot.View, origin string, err error) {
	level, err := p.from.Level()
	if err != nil {
		return nil, "", err
	}
	if p.file != "" {
		file, err := source.ReadFile(p.App, p.file)
		if err != nil {
			return nil, "", err
		}
		return file.View, file.Origin(), nil
	}
	err = p.WithClient(func(c *lookupclient.Client) error {
		v, err = fetchState(ctx, p.App, c, level)
		return err
	})
	if p.from.IsStale() {
		origin = source.OneServer
	}
	return v, origin, err
}

// parseMemberFlags parses --remove, --weight and --add.
func (p *planCmd) parseMemberFlags(v *snapshot.View) error {
	for _, name := range p.remove {
		p.change.Remove = append(p.change.Remove, placement.MemberID(name))
	}
	for _, text := range p.weights {
		name, weight, _ := strings.Cut(cli.TrimPair(text), "=")
		n, err := strconv.ParseUint(weight, 10, 32)
		if err != nil {
			return cli.Usagef("invalid --weight %.80q: must be NAME=WEIGHT", text)
		}
		p.change.Weigh = append(p.change.Weigh, fsm.Weighed{Member: placement.MemberID(name), Weight: uint32(n)})
	}
	for _, text := range p.add {
		m, err := parseNewMember(v, text)
		if err != nil {
			return cli.Usagef("invalid --add %.80q: %v", text, err)
		}
		p.change.Add = append(p.change.Add, m)
	}
	return nil
}

// noAddress is the placeholder address of a member that does not exist yet. Only the strategy
// protoactor-go/1 depends on addresses.
const noAddress = "unknown.invalid:1"

// parseNewMember parses one value of --add.
func parseNewMember(v *snapshot.View, text string) (m placement.Member, err error) {
	name, rest, _ := strings.Cut(text, ",")
	m.ID, m.Address = placement.MemberID(strings.TrimSpace(name)), noAddress
	for _, part := range strings.Split(rest, ",") {
		part = cli.TrimPair(part)
		if part == "" {
			continue
		}
		key, value, _ := strings.Cut(part, "=")
		switch strings.ToLower(key) {
		case "kinds":
			m.Kinds = strings.Split(value, "+")
		case "weight":
			m.Weight, err = parsePositive(value, placement.WeightMax)
		case "capacity":
			m.Capacity, err = parsePositive(value, 1<<32-1)
		case "address":
			m.Address = value
		case "labels":
			for _, l := range strings.Split(value, "+") {
				name, value, _ := strings.Cut(l, "=")
				m.Labels = append(m.Labels, placement.Label{Name: name, Value: value})
			}
		default:
			return m, errors.New("field must be kinds, weight, capacity, address or labels, not " + strconv.Quote(key))
		}
		if err != nil {
			return m, errors.New(key + ": " + err.Error())
		}
	}
	if m.Kinds == nil {
		for kind := range v.Kinds() {
			m.Kinds = append(m.Kinds, kind)
		}
	}
	m.Normalize()
	if err := m.Validate(); err != nil {
		return m, err
	}
	for _, kind := range m.Kinds {
		if m.Address == noAddress && v.KindSettings(kind).Strategy == (placement.ProtoActorGo1{}).Name() {
			return m, errors.New("kind " + kind + " is placed by address: add address=HOST:PORT")
		}
	}
	return m, nil
}

// parsePositive parses a number from 1 to limit.
func parsePositive(text string, limit uint64) (uint32, error) {
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil || n == 0 || n > limit {
		return 0, errors.New("must be a number from 1 to " + strconv.FormatUint(limit, 10))
	}
	return uint32(n), nil
}

// printMoves prints one line for each predicted move.
func (p *planCmd) printMoves(predicted *fsm.Prediction) error {
	certain := map[string]string{}
	for _, kind := range predicted.Kinds {
		certain[kind] = predicted.Certainty(kind).String()
	}
	for m := range predicted.Moves() {
		if p.kind != "" && m.Identity.Kind != p.kind {
			continue
		}
		line := &apiv1.PlanMove{Kind: m.Identity.Kind, Key: m.Identity.Key, From: string(m.From.ID), Certain: certain[m.Identity.Kind]}
		if m.To != nil {
			line.To, line.Reason = string(m.To.ID), m.Reason.String()
		}
		if err := p.Printer.Print(line, nil); err != nil {
			return err
		}
	}
	return nil
}
