// Package displaced remembers which identities have lost their owner because it left, drained or died.
// The strategy [placement.Balanced] places those differently from new identities, and the replicated
// state cannot tell them apart: both are absent.
//
// The memory is only a hint. An identity that it lacks, for example after a leader change, is placed
// like a new one. It covers only kinds that have the strategy.
package displaced

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// scanRecords is how many records a scan examines between two checks of its context.
const scanRecords = 1 << 16

// Tracker holds the displaced identities of one tenure. The zero value is empty. It is safe for
// concurrent use, but only one call of [Tracker.Step] may run at a time.
type Tracker struct {
	active atomic.Bool // false only if no identity is displaced; it spares other clusters the mutex

	mu  sync.Mutex
	ids recentSet
	// The end of a member is one change, however much it owned. Finding its identities takes a scan of
	// the whole index, during which they are already being placed. Until then an older view stands in.
	waiting, scanning ends
	waves             map[string]*wave // by kind
}

// ends holds incarnations that have ended, and a view in which they still own their identities.
type ends struct {
	before *snapshot.View
	owners []placement.Incarnation
	lost   map[ownedKind]bool // those of their kinds whose identities are displaced
}

type ownedKind struct {
	owner placement.Incarnation
	kind  string
}

// owned reports whether one of the incarnations owned id, and its end has displaced it.
func (x *ends) owned(id placement.Identity) bool {
	if x.before == nil {
		return false
	}
	e, _ := x.before.Lookup(id)
	return x.lost[ownedKind{e.Owner, id.Kind}]
}

func isBalanced(v *snapshot.View, kind string) bool {
	return v.KindSettings(kind).Strategy == placement.Balanced{}.Name()
}

// Active reports whether any identity may be displaced.
func (t *Tracker) Active() bool { return t.active.Load() }

// Has reports whether an identity that has no owner is displaced. It never does below
// [fsm.BalanceLevel], where no kind has the strategy.
func (t *Tracker) Has(id placement.Identity) bool {
	if !t.Active() {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.ids.has(id) || t.waiting.owned(id) || t.scanning.owned(id)
}

// Releasing records the identity of a release if its owner takes no placements in v, or has announced
// that it is leaving. Call it before the release is proposed: a caller that is already waiting would
// place the identity before [Tracker.Observe] sees the change.
func (t *Tracker) Releasing(v *snapshot.View, r *fsm.Release, leaving bool) {
	if !isBalanced(v, r.Identity.Kind) {
		return
	}
	e, owner := v.Lookup(r.Identity)
	if owner == nil || e.Owner != r.Incarnation || e.Epoch != r.Epoch {
		return // the state machine will reject it
	}
	isLeaver := leaving || !owner.TakesPlacements()
	if isLeaver && t.displaces(v, r.Identity.Kind, owner) {
		t.add(r.Identity)
	}
}

// Observe follows the changes of one log entry. before is a recent view that precedes them.
func (t *Tracker) Observe(before *snapshot.View, changes []fsm.Change) {
	for i := range changes {
		switch c := &changes[i]; c.Type {
		case fsm.MemberJoined:
			t.endWaves(c.Member)
		case fsm.MemberEnded:
			t.memberEnded(before, c.Member)
		case fsm.PlacementChanged:
			// A placement that is only pending may still fail.
			if t.Active() && c.Entry.Phase == placement.Settled && c.Before.Phase != placement.Settled {
				t.remove(c.Identity)
			}
		}
	}
}

func (t *Tracker) remove(id placement.Identity) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ids.remove(id)
}

func (t *Tracker) add(id placement.Identity) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ids.add(id)
	t.active.Store(true)
}

func (t *Tracker) memberEnded(before *snapshot.View, m *placement.Member) {
	var lost []string
	for _, kind := range m.Kinds {
		if before.MemberKindLoad(m.Incarnation, kind) > 0 && isBalanced(before, kind) && t.displaces(before, kind, m) {
			lost = append(lost, kind)
		}
	}
	if lost == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.waiting.before == nil { // members that end together share the oldest view, and one scan
		t.waiting = ends{before: before, lost: map[ownedKind]bool{}}
	}
	for _, kind := range lost {
		t.waiting.lost[ownedKind{m.Incarnation, kind}] = true
	}
	t.waiting.owners = append(t.waiting.owners, m.Incarnation)
	t.active.Store(true)
}

// Step forgets old identities, and finds those of the members that have ended, which may scan the
// whole index. Call it regularly while the tracker is active. newest returns the current view.
func (t *Tracker) Step(ctx context.Context, newest func() *snapshot.View, now lease.Instant) {
	t.mu.Lock()
	t.ids.expire(now)
	ended := t.waiting
	t.waiting, t.scanning = ends{}, ended
	t.mu.Unlock()

	if ended.before != nil {
		t.scan(ctx, ended, newest)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.scanning = ends{} // an old view holds on to all the state that has changed since
	if t.ids.len() == 0 && t.waiting.before == nil {
		t.ids, t.waves = recentSet{}, nil // a map does not shrink
		t.active.Store(false)
	}
}

// scan adds the identities of ended members that have not been placed again.
func (t *Tracker) scan(ctx context.Context, ended ends, newest func() *snapshot.View) {
	var cursor snapshot.Cursor
	for done := false; !done && ctx.Err() == nil; {
		cursor, done = ended.before.ScanOwned(ended.owners, cursor, scanRecords, func(p snapshot.Placement) bool {
			e, _ := newest().Lookup(p.Identity)
			if e.Phase != placement.Settled && ended.owned(p.Identity) {
				t.add(p.Identity)
			}
			return true
		})
	}
}
