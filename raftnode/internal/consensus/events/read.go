package events

import (
	"sort"

	"github.com/berth/berth/snapshot"
)

// Reading is the cursor of a sequential reader: the sequence number of its next event. It does not
// keep events in memory.
type Reading uint64

// loadExtent returns the most recently published extent.
func (r *Ring) loadExtent() *extent {
	if e := r.published.Load(); e != nil {
		return e
	}
	return &extent{}
}

// tryGet returns the entry with a sequence number, which must be within a published extent. It
// returns nil if the entry's slab was evicted since. It needs no lock.
func (r *Ring) tryGet(number uint64) *entry {
	if s := r.slabOf(number).Load(); s != nil && number-s.first < slabEvents {
		return &s.entries[number%slabEvents]
	}
	return nil
}

// After returns a cursor at the first event after a log index. ok is false if any event after that
// index was evicted.
func (r *Ring) After(index uint64) (at Reading, ok bool) {
	ext := r.loadExtent()
	n := sort.Search(int(ext.next-ext.first), func(i int) bool {
		k := r.tryGet(ext.first + uint64(i))
		return k != nil && k.Index > index // an entry evicted during the search is older than all others
	})
	return Reading(ext.first + uint64(n)), index >= ext.after
}

// Seek advances a cursor to the next event that has one of the types, itself or in its Cut. If there
// is none, it returns the end of the ring in constant time. It never passes an evicted event that
// may have had one of the types, so [Ring.Read] still reports that loss.
func (r *Ring) Seek(at Reading, types Types) Reading {
	ext, number := r.loadExtent(), uint64(at)
	if ext.typesFrom(number)&types == 0 {
		return Reading(ext.next)
	}
	for ; number < ext.next; number++ {
		if k := r.tryGet(number); k == nil || k.isAmong(types) {
			break
		}
	}
	return Reading(number)
}

// Read copies up to len(to) events, starting at the cursor. through is the highest log index whose
// events have now all been read. It is less than the last event's index if that index has more
// events. ok is false if the events at the cursor were evicted.
func (r *Ring) Read(at Reading, to []Event) (n int, through uint64, ok bool) {
	ext, number := r.loadExtent(), uint64(at)
	if number < ext.first || number > ext.next {
		return 0, 0, false
	}
	for ; n < len(to) && number < ext.next; n, number = n+1, number+1 {
		k := r.tryGet(number)
		if k == nil {
			return 0, 0, false
		}
		to[n] = k.Event
	}
	if number == ext.next {
		return n, ext.last, true
	}
	k := r.tryGet(number)
	if k == nil {
		return 0, 0, false
	}
	return n, k.Index - 1, true
}

// View returns the state immediately after the MemberEnded event at the cursor, or nil if that
// state is no longer retained. [snapshot.View.ScanEnded] lists the member's placements in it.
// Holding the view retains the old versions of all state that has changed since.
func (r *Ring) View(at Reading) *snapshot.View {
	ext, number := r.loadExtent(), uint64(at)
	if number < ext.first || number >= ext.next {
		return nil
	}
	end := r.tryGet(number)
	if end == nil || end.Type != MemberEnded {
		return nil
	}
	for _, x := range ext.views {
		if x.view.Index == end.Index {
			return x.view
		}
	}
	return nil
}

// Span returns the range of log indexes whose events are all retained. after is exclusive and last
// inclusive.
func (r *Ring) Span() (after, last uint64) {
	ext := r.loadExtent()
	return ext.after, ext.last
}
