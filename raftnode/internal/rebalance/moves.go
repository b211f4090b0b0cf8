package rebalance

import (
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

// move is a move in progress, from its Move command until the identity is settled again.
type move struct {
	snapshot.Move
	from    placement.Epoch // of the old placement; zero if unknown
	places  int             // how many Place commands it has had
	placeAt lease.Instant   // earliest time of the next one
}

// adoptMoves tracks the moves of rebalanced kinds that another leader or a client has started.
func (b *Balancer) adoptMoves(v *snapshot.View) {
	if v.MoveCount() == 0 {
		return
	}
	tracked := make(map[placement.Identity]bool, len(b.moves))
	for _, m := range b.moves {
		tracked[m.Identity] = true
	}
	for m := range v.Moves() {
		if !tracked[m.Identity] && v.KindSettings(m.Identity.Kind).Rebalance && !isBlocked(v, m.Identity) {
			b.moves = append(b.moves, &move{Move: m})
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
	b.adoptMoves(v)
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
		b.recordOutcome(m.Identity.Kind, e.Phase == placement.Settled && e.Epoch != m.from && owner.ID == m.To)
		return true
	})
	return places
}

func (b *Balancer) recordOutcome(kind string, arrived bool) {
	if arrived {
		b.counts.Arrived++
	} else {
		b.counts.Failed++
	}
	if k := b.byName[kind]; k != nil {
		k.recordOutcome(arrived)
	}
}
