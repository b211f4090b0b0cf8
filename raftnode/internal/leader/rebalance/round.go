package rebalance

import (
	"cmp"
	"slices"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

const (
	// scanMax is how many records one search for movable identities examines to have a choice. That
	// takes a few milliseconds. A search continues beyond it until it has a candidate for each move.
	scanMax = 1 << 15
	// A search stops at candidatesPerMove candidates for each move, but at no fewer than
	// candidatesMin. With a choice, the planner can follow the kind's strategy.
	candidatesPerMove, candidatesMin = 8, 256
	// idleSweepsMax is how often the search may reach the end of the index without a move before a
	// round is abandoned. The first sweep may have been partial.
	idleSweepsMax = 2
	// idleSearchesMax is after how many searches without a move a round spares no identities, even if
	// it has not swept the index, which takes minutes for a large kind.
	idleSearchesMax = 32
)

// round is one uninterrupted series of moves of a kind.
type round struct {
	// left is how many more moves the round may start. It begins as the number that makes the kind
	// exactly even, so a round ends even if new placements keep the kind uneven.
	left       int
	idleSweeps int
	cursor     snapshot.Cursor // approximate, because it comes from an older view
	// spareFrom, unless it is zero, is the epoch from which identities move only if no others can.
	// Load figures do not show which identity is the busy one, so it could otherwise move in every round.
	spareFrom    placement.Epoch
	idleSearches int

	// planned holds the remaining moves of a round by requests, which has no other fields.
	planned []fsm.RebalancedMove
}

func newRound(members []MemberStatus) *round {
	r := &round{}
	for _, m := range members {
		r.left += int(m.Owned - min(m.Owned, m.Share))
	}
	return r
}

// nextMoves plans up to n moves of a kind that is in a round.
func (b *Balancer) nextMoves(in *Input, balance *fsm.Balance, k *kind, n int) []fsm.RebalancedMove {
	r, name := k.round, k.status.Name
	if k.requests != nil {
		return r.nextPlanned(in.View, n)
	}
	n = min(n, r.left)
	movable := r.search(in, k, n)
	// Oldest first: an identity that has just moved, perhaps a hot one, is the last to move again.
	slices.SortFunc(movable, func(a, b placement.OwnedIdentity) int { return cmp.Compare(a.Epoch, b.Epoch) })
	moves := balance.Plan(name, b.roundTolerance(), movable, n)
	r.left -= len(moves)
	if len(moves) > 0 {
		r.idleSweeps, r.idleSearches = 0, 0
		return moves
	}
	r.idleSearches++
	if r.spareFrom != 0 && (r.idleSweeps >= idleSweepsMax || r.idleSearches >= idleSearchesMax) {
		r.spareFrom, r.idleSweeps = 0, 0
	}
	return nil
}

// search returns candidates for some moves: identities of the kind on members that are above their
// share. It continues where the previous search stopped, and wraps around once.
func (r *round) search(in *Input, k *kind, moves int) (found []placement.OwnedIdentity) {
	n := max(candidatesMin, candidatesPerMove*moves)
	above := map[placement.Incarnation]bool{}
	for _, m := range k.status.Members {
		above[m.Member.Incarnation] = m.Owned > m.Share
	}
	seen := map[placement.Identity]bool{}
	take := func(p snapshot.Placement) bool {
		if len(found) == n || seen[p.Identity] {
			return false
		}
		e := &p.Entry
		spared := r.spareFrom != 0 && e.Epoch >= r.spareFrom
		if above[e.Owner] && e.MayRebalance() && !spared {
			found, seen[p.Identity] = append(found, placement.OwnedIdentity{Identity: p.Identity, Owner: e.Owner, Epoch: e.Epoch}), true
		}
		return true
	}
	filter := snapshot.Filter{Kind: k.status.Name, Phase: placement.Settled}
	var done bool
	r.cursor, done = in.View.Scan(filter, r.cursor, scanMax, take)
	for !done && len(found) < moves {
		r.cursor, done = in.View.Scan(filter, r.cursor, scanMax, take)
	}
	if done {
		r.idleSweeps++
		r.cursor, _ = in.View.Scan(filter, 0, scanMax, take)
	}
	return found
}
