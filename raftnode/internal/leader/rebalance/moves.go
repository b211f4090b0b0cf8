package rebalance

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// placeRetry is the wait before the second Place of a move. It doubles with each further one, up to
// 2^doublingsMax times.
const placeRetry = 200 * time.Millisecond

// slowMove is the age from which the status names a move.
const slowMove = 2 * time.Second

// move is a move in progress, from its Move command until the identity is settled again.
type move struct {
	snapshot.Move
	from    placement.Epoch // of the old placement; zero if unknown
	since   lease.Instant   // when the balancer started or found it
	places  int             // how many Place commands it has had
	placeAt lease.Instant   // earliest time of the next one
}

// adoptMoves tracks the moves of rebalanced kinds that another leader or a client has started.
func (b *Balancer) adoptMoves(v *snapshot.View, now lease.Instant) {
	if v.MoveCount() == 0 {
		return
	}
	tracked := make(map[placement.Identity]bool, len(b.moves))
	for _, m := range b.moves {
		tracked[m.Identity] = true
	}
	for m := range v.Moves() {
		if !tracked[m.Identity] && v.KindSettings(m.Identity.Kind).Rebalance && !isBlocked(v, m.Identity) {
			b.moves = append(b.moves, &move{Move: m, since: now})
		}
	}
}

func isBlocked(v *snapshot.View, id placement.Identity) bool {
	_, blocked := v.Block(snapshot.Subject{Identity: id})
	return blocked
}

// advanceMoves drops the moves that have ended, and returns a Place for each one whose identity has
// been released. The Place is conditional on the move, so it cannot undo a removal.
func (b *Balancer) advanceMoves(v *snapshot.View, now lease.Instant) (places []fsm.Body) {
	b.adoptMoves(v, now)
	b.moves = slices.DeleteFunc(b.moves, func(m *move) bool {
		e, owner := v.Lookup(m.Identity)
		record, recorded := v.Move(m.Identity)
		if recorded && !isBlocked(v, m.Identity) {
			m.To = record.To // a client may have redirected it
			if e.Phase == placement.Absent && now >= m.placeAt && len(places) < placement.RebalanceAtOnceMax {
				places = append(places, &fsm.Place{Identity: m.Identity, Moving: m.To})
				m.placeAt = now.Add(placeRetry << min(m.places, doublingsMax))
				m.places++
			}
			return false
		}
		if e.Phase == placement.Pending {
			return false
		}
		// A move whose command was rejected or lost ends here too, under its old epoch.
		b.recordOutcome(m, e.Epoch, e.Phase == placement.Settled && e.Epoch != m.from && owner.ID == m.To)
		return true
	})
	return places
}

func (b *Balancer) recordOutcome(m *move, epoch placement.Epoch, arrived bool) {
	if arrived {
		b.counts.Arrived++
	} else {
		b.counts.Failed++
	}
	if k := b.byName[m.Identity.Kind]; k != nil {
		k.recordOutcome(m.To, arrived)
		if arrived {
			k.progress.firstMoved = min(epoch, cmp.Or(k.progress.firstMoved, epoch))
		}
		if arrived && k.requests != nil {
			k.requests.recordArrival(m.Identity)
		}
	}
}

// slowMoves describes what the kind's oldest move waits for, if it is slow. If the kind has none and
// cannot start one, it says that. Otherwise it returns "".
func (b *Balancer) slowMoves(in *Input, k *kind) string {
	i := slices.IndexFunc(b.moves, func(m *move) bool { return m.Identity.Kind == k.status.Name })
	switch {
	case i >= 0 && in.Now.Sub(b.moves[i].since) >= slowMove:
		return b.moves[i].waitsFor(in, k.hidesKeys())
	case i < 0 && k.round != nil && b.freeSlots(k) <= 0:
		return fmt.Sprintf("moves of other kinds to end: the limit of %d at once is reached", b.settings.AtOnce)
	}
	return ""
}

func (m *move) waitsFor(in *Input, hideKey bool) string {
	what := m.Identity.String()
	if hideKey {
		what = "an identity"
	}
	age := in.Now.Sub(m.since).Truncate(time.Second)
	switch e, owner := in.View.Lookup(m.Identity); {
	case owner == nil:
		return fmt.Sprintf("%v to be placed on %s (moving for %v)", what, m.To, age)
	case e.Phase == placement.Pending:
		return fmt.Sprintf("%s to activate %v (moving for %v)", owner.ID, what, age)
	default:
		return fmt.Sprintf("%s to release %v (moving for %v)", owner.ID, what, age)
	}
}
