package rebalance

import (
	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// newRequestRound returns a round that makes the transfers of a plan for s, the known keys first.
// It also returns what each move means for a trial.
func newRequestRound(v *snapshot.View, kind string, s *requestSpread, transfers []transfer) (*round, map[placement.Identity]arrival) {
	r := &round{}
	arrivals := map[placement.Identity]arrival{}
	add := func(id placement.Identity, epoch placement.Epoch, t *transfer) {
		r.planned = append(r.planned, fsm.RebalancedMove{Identity: id, Epoch: epoch, To: t.to.Member})
		arrivals[id] = arrival{t.to.trial, t.rate}
	}
	unnamed := map[placement.Incarnation][]*transfer{} // one for each of a donor's others
	missing := 0
	for _, t := range transfers {
		if t.key != "" {
			id := placement.Identity{Kind: kind, Key: t.key}
			e, _ := v.Lookup(id)
			add(id, e.Epoch, &t)
			continue
		}
		for range t.count {
			unnamed[t.from.Incarnation] = append(unnamed[t.from.Incarnation], &t)
		}
		missing += t.count
	}

	known := map[string]bool{}
	for _, m := range s.members {
		for _, k := range m.keys {
			known[k.key] = true
		}
	}
	take := func(p snapshot.Placement) bool {
		e := &p.Entry
		if open := unnamed[e.Owner]; len(open) > 0 && e.MayRebalance() && !known[p.Identity.Key] {
			add(p.Identity, e.Epoch, open[0])
			unnamed[e.Owner] = open[1:]
			missing--
		}
		return missing > 0
	}
	for done := false; missing > 0 && !done; {
		r.cursor, done = v.Scan(snapshot.Filter{Kind: kind}, r.cursor, scanMax, take)
	}
	return r, arrivals
}

// nextPlanned removes up to n moves from the plan, and returns them. It skips those that the cluster
// has overtaken.
func (r *round) nextPlanned(v *snapshot.View, n int) (moves []fsm.RebalancedMove) {
	for len(r.planned) > 0 && len(moves) < n {
		m := r.planned[0]
		r.planned = r.planned[1:]
		e, _ := v.Lookup(m.Identity)
		to, kind := v.Incarnation(m.To.Incarnation), m.Identity.Kind
		canTake := to != nil && to.Health(kind) == placement.Healthy && roomOn(v, kind, to) > 0
		if canTake && e.Epoch == m.Epoch && e.MayRebalance() {
			moves = append(moves, m)
		}
	}
	return moves
}
