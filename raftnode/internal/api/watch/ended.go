package watch

import (
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/events"
	"github.com/berth/berth/snapshot"
)

// endedPlacementsMax is how many placements are cached for the members that ended in one log entry.
// Each takes about a hundred bytes, plus its key if that is long. Above the limit each watcher
// scans the state itself, so the limit is high enough that such a scan takes no longer than sending
// its events.
const endedPlacementsMax = 1 << 17

// endedCacheTTL is how long a cache entry lives after its last use. A longer time would retain too
// much if many members end in sequence. A shorter one would cause repeated scans for slow watchers.
const endedCacheTTL = time.Minute

// endedMemberCache caches the placements of recently ended members. It scans the state once for all
// watchers and for all members that ended in the same log entry, as after a rack failure.
//
// It holds as many entries as the ring holds views, regardless of their size. Watchers are at
// different positions, so if their entries evicted each other, every message would cause another
// scan.
type endedMemberCache struct {
	mu   sync.Mutex
	list []*endedEntry // in order of first use
}

// endedEntry holds the placements of the members that ended in one log entry.
type endedEntry struct {
	ring                *events.Ring
	index               uint64
	members, placements int // how many members ended, and how many placements they owned
	byOwner             func() map[placement.Incarnation][]ownedPlacement
	expiry              *time.Timer // drops the entry
}

type ownedPlacement struct {
	id    placement.Identity
	entry placement.Entry
}

// scan is like [snapshot.View.ScanEnded] for the member whose end event is at position at of ring.
// ok is false if its placements are no longer known. scan retains nothing for the caller, which may
// be slow.
func (e *endedMemberCache) scan(
	ring *events.Ring, at events.Reading, end *events.Event, from snapshot.Cursor, take func(placement.Identity, placement.Entry) bool,
) (next snapshot.Cursor, complete, ok bool) {
	x := e.get(ring, at, end.Index)
	switch {
	case x == nil:
		return from, false, false
	case x.placements > endedPlacementsMax:
		v := ring.View(at)
		if v == nil || x.members > events.ViewsMax { // a scan per member would take much longer than a snapshot
			return from, false, false
		}
		next, complete = v.ScanEnded(end.Incarnation, from, scanMax, take)
		return next, complete, true
	}
	list := x.byOwner()[end.Incarnation]
	for from < snapshot.Cursor(len(list)) && take(list[from].id, list[from].entry) {
		from++
	}
	return from, from == snapshot.Cursor(len(list)), true
}

// get returns the entry for the members that ended at a log index, whose event is at position at of
// ring. It returns nil if the view of that index is no longer retained. The oldest entry is evicted
// first.
func (e *endedMemberCache) get(ring *events.Ring, at events.Reading, index uint64) *endedEntry {
	e.mu.Lock()
	defer e.mu.Unlock()
	if i := slices.IndexFunc(e.list, func(x *endedEntry) bool { return x.ring == ring && x.index == index }); i >= 0 {
		e.list[i].expiry.Reset(endedCacheTTL)
		return e.list[i]
	}
	v := ring.View(at)
	if v == nil {
		return nil
	}
	x := &endedEntry{ring: ring, index: index}
	for m := range v.Members() {
		if m.Ended == index {
			x.members++
			x.placements += int(v.Owned(m.Incarnation))
		}
	}
	if x.placements <= endedPlacementsMax {
		x.byOwner = sync.OnceValue(func() map[placement.Incarnation][]ownedPlacement { return endedPlacementsByOwner(v) })
	}
	x.expiry = time.AfterFunc(endedCacheTTL, func() { e.drop(x) })
	e.list = append(e.list, x)
	if len(e.list) > events.ViewsMax {
		e.list[0].expiry.Stop() // the timer would keep the entry in memory
		e.list = slices.Delete(e.list, 0, 1)
	}
	return x
}

func (e *endedMemberCache) drop(x *endedEntry) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.list = slices.DeleteFunc(e.list, func(y *endedEntry) bool { return x == y })
}

// endedPlacementsByOwner returns the placements of the members that ended at the view's index.
func endedPlacementsByOwner(v *snapshot.View) map[placement.Incarnation][]ownedPlacement {
	by := map[placement.Incarnation][]ownedPlacement{}
	v.ScanEnded(0, 0, int(^uint(0)>>1), func(id placement.Identity, entry placement.Entry) bool {
		by[entry.Owner] = append(by[entry.Owner], ownedPlacement{id, entry})
		return true
	})
	return by
}
