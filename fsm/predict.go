package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// Prediction is the predicted outcome of a [WhatIf].
type Prediction struct {
	// Before is the initial view. After is the view once all of Ended have been placed again. The
	// new owners have not confirmed in it.
	Before, After *snapshot.View
	// Ended lists the identities that lost their owner or that the rebalancer moved, sorted. With
	// WhatIf.ReplaceAll it lists all identities that had an owner.
	Ended []placement.Identity
	// Kinds lists the kinds in Ended, sorted.
	Kinds []string

	rebalanced map[string]bool // the kinds that the rebalancer moved
}

// ErrChangeRefused means that the cluster would reject the membership change.
var ErrChangeRefused = errors.New("the cluster would reject the change")

// Predict computes the effect of a membership change: which identities lose their owner, and which
// members own them once they are placed again. It applies the change to a private [Machine] that
// starts from v, so it runs the same code as the cluster. v is not modified. Identities are placed
// in sorted order, because the order of the index differs between replicas. Then the
// rebalancer evens out the kinds for which it is on, by weight, unless it is paused.
//
// A prediction assumes that nothing else changes in the meantime. How exact it is depends on the
// kind; see [Prediction.Certainty]. It costs one pass over the view and one command per identity in
// Ended.
//
// It returns [ErrNoState], [ErrFeatureLevel], [ErrGenerations], [ErrPredictionTooLarge],
// [ErrChangeRefused], a [*WhatIfError], or the error for an invalid member description.
func Predict(v *snapshot.View, w WhatIf) (*Prediction, error) {
	switch {
	case v.Cluster.ID == "" || v.Index == 0:
		return nil, ErrNoState
	case v.Cluster.FeatureLevel > FeatureLevel:
		return nil, fmt.Errorf("%w: it needs feature level %d, this version has %d", ErrFeatureLevel, v.Cluster.FeatureLevel, FeatureLevel)
	}
	change, err := w.commands(v)
	if err != nil {
		return nil, err
	}
	r := dryRun{machine: New(v), batch: Batch{Term: v.Term, Barrier: v.Barrier, Time: v.Time}, index: v.Index}
	for _, c := range change {
		if err := r.add(c); err != nil {
			return nil, err
		}
	}
	if err := r.commit(); err != nil {
		return nil, err
	}
	p := &Prediction{Before: v}
	if p.Ended, err = r.collectEnded(v, w.ReplaceAll); err != nil {
		return nil, err
	}
	slices.SortFunc(p.Ended, placement.Identity.Compare)
	for _, id := range p.Ended {
		before, _ := v.Lookup(id)
		place := Command{Body: &Place{Identity: id, Near: w.Near}, Displaced: r.machine.aliveMember(before.Owner) == nil}
		if err := r.addCommand(place); err != nil {
			return nil, err
		}
	}
	if err := r.commit(); err != nil {
		return nil, err
	}
	moved, err := r.rebalance(p.Ended)
	if err != nil {
		return nil, err
	}
	if len(moved) > 0 {
		p.Ended = append(p.Ended, moved...)
		slices.SortFunc(p.Ended, placement.Identity.Compare)
		p.Ended, p.rebalanced = slices.Compact(p.Ended), map[string]bool{}
	}
	for _, id := range moved {
		p.rebalanced[id.Kind] = true
	}
	for i, id := range p.Ended {
		if i == 0 || id.Kind != p.Ended[i-1].Kind {
			p.Kinds = append(p.Kinds, id.Kind)
		}
	}
	p.After = r.machine.Publish()
	return p, nil
}

// dryRun applies commands to a private machine, without a real log.
type dryRun struct {
	machine  *Machine
	batch    Batch
	index    uint64
	commands [][]byte
}

// add is like addCommand for a command that has only a body.
func (r *dryRun) add(body Body) error { return r.addCommand(Command{Body: body}) }

// addCommand appends a command to the next entry, and applies the entry if it is full.
func (r *dryRun) addCommand(c Command) error {
	b, err := Encode(c)
	if err != nil {
		return err
	}
	r.commands = append(r.commands, b)
	if len(r.commands) < placement.BatchCommandsMax {
		return nil
	}
	return r.commit()
}

// commit applies the buffered commands as one entry.
func (r *dryRun) commit() error {
	r.index++
	out, err := r.machine.Apply(r.index, r.batch.Term, AppendEntry(nil, r.batch, r.commands))
	if err != nil {
		return err
	}
	r.commands = r.commands[:0]
	for _, x := range out.Results {
		switch x.Verdict {
		case placement.Done, placement.NoEligibleMember, placement.TooFewMembers, placement.Blocked: // a Place may find no owner
		default:
			return fmt.Errorf("%w: %v", ErrChangeRefused, x.Verdict)
		}
	}
	return nil
}

// collectEnded returns the identities in v whose owner has ended. If all is true, it also releases
// and returns all other owned identities. It then advances the barrier to complete the removals.
func (r *dryRun) collectEnded(v *snapshot.View, all bool) (ended []placement.Identity, err error) {
	for p := range v.Placements() {
		if p.Owner == nil {
			continue
		}
		alive := r.machine.aliveMember(p.Entry.Owner) != nil
		if alive && !all {
			continue
		}
		if len(ended) == PredictionMax {
			return nil, fmt.Errorf("%w: at most %d can be placed again", ErrPredictionTooLarge, PredictionMax)
		}
		ended = append(ended, p.Identity)
		if !alive {
			continue
		}
		if err := r.add(&Release{Identity: p.Identity, Incarnation: p.Entry.Owner, Epoch: p.Entry.Epoch}); err != nil {
			return nil, err
		}
	}
	if err := r.commit(); err != nil {
		return nil, err
	}
	r.batch.Barrier = r.index
	return ended, r.commit()
}

// aliveMembers returns the incarnations in v that are alive, sorted by incarnation.
func aliveMembers(v *snapshot.View) []*placement.Member {
	var list []*placement.Member
	for m := range v.Members() {
		if m.State.Alive() {
			list = append(list, m)
		}
	}
	slices.SortFunc(list, func(a, b *placement.Member) int { return cmp.Compare(a.Incarnation, b.Incarnation) })
	return list
}

// PredictedMove is an identity whose predicted owner is a different member, or a different
// incarnation of the same member.
type PredictedMove struct {
	Identity placement.Identity
	// From is the previous owner. To is the new owner, or nil if no member is eligible. They must
	// not be modified.
	From, To *placement.Member
	// Reason records why To was chosen.
	Reason placement.Reason
}

// Moves yields the identities in Ended whose owner changed, in sorted order. It skips those that
// returned to the same incarnation.
func (p *Prediction) Moves() iter.Seq[PredictedMove] {
	return func(yield func(PredictedMove) bool) {
		for _, id := range p.Ended {
			_, from := p.Before.Lookup(id)
			e, to := p.After.Lookup(id)
			if to != nil && to.Incarnation == from.Incarnation {
				continue
			}
			if !yield(PredictedMove{id, from, to, e.Reason}) {
				return
			}
		}
	}
}

// Certainty describes what a prediction for a kind depends on, besides the members.
type Certainty uint8

// The certainties, from most to least certain.
const (
	// CertainAlways means that the owners do not depend on the order of placement.
	CertainAlways Certainty = iota + 1
	// CertainInOrder means that the owners depend on the members' loads. The prediction is exact if
	// the identities of all kinds are placed in sorted order. In another order the owners differ,
	// but each member gets about the same number.
	CertainInOrder
	// Drawn means that the owners are random: they depend on log positions, which cannot be known
	// in advance. The prediction is one sample. That also holds if the rebalancer moves the kind,
	// although each member then gets about the predicted number.
	Drawn
)

// String returns the certainty as one word.
func (c Certainty) String() string {
	switch c {
	case CertainAlways:
		return "always"
	case CertainInOrder:
		return "in-order"
	case Drawn:
		return "drawn"
	}
	return "unknown"
}

// Certainty returns the certainty of the prediction for kind.
func (p *Prediction) Certainty(kind string) Certainty {
	switch {
	case p.isRandom(kind) || p.rebalanced[kind]:
		return Drawn
	case !p.dependsOnLoad(kind):
		return CertainAlways
	case slices.ContainsFunc(p.Kinds, p.isRandom):
		return Drawn // the loads depend on another kind's random choices
	}
	return CertainInOrder
}

// isRandom reports whether the kind's owners are chosen randomly.
func (p *Prediction) isRandom(kind string) bool {
	return p.After.KindSettings(kind).Strategy == placement.RandomByIndex{}.Name() && len(p.After.Eligible(nil, kind)) > 1
}

// dependsOnLoad reports whether the kind's owners depend on the members' loads.
func (p *Prediction) dependsOnLoad(kind string) bool {
	candidates, settings := p.After.Eligible(nil, kind), p.After.KindSettings(kind)
	if settings.MemberCapacity != 0 || slices.ContainsFunc(candidates, func(m *placement.Member) bool { return m.Capacity != 0 }) {
		return true
	}
	comparesLoads := settings.Strategy == placement.LeastLoaded{}.Name() || settings.Strategy == placement.Balanced{}.Name()
	return comparesLoads && len(candidates) > 1
}
