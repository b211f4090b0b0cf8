package leader

import (
	"sync"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// Watches wakes the calls that wait for identities to change. It is safe for concurrent use.
type Watches struct {
	view func() *snapshot.View

	mu       sync.Mutex
	heads    map[placement.Identity]*watchLink // the head of each identity's list
	removing map[placement.Identity]struct{}   // identities that were tombstones when a watch started
}

func newWatches(view func() *snapshot.View) *Watches {
	return &Watches{view: view, heads: map[placement.Identity]*watchLink{}, removing: map[placement.Identity]struct{}{}}
}

// Watch signals that an identity may have changed.
type Watch struct {
	// C is closed at the first of these events:
	//   - The identity changes.
	//   - Removals complete while the identity is being removed.
	//   - A member ends, or the driver misses changes. Either may affect any identity.
	C    chan struct{}
	link watchLink
}

// Watch watches an identity for one change. The caller must check the state after this call, and
// must call [Watches.Unwatch] when done.
func (ws *Watches) Watch(id placement.Identity) *Watch {
	w := &Watch{C: make(chan struct{})}
	w.link = watchLink{id: id, single: w.C}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.linkLocked(&w.link)
	// Check under the lock. A removal that starts later is a change of the identity or a member's
	// end that the driver has yet to handle, so it wakes the watch.
	if e, _ := ws.view().Lookup(id); e.Phase == placement.Tombstone {
		ws.removing[id] = struct{}{}
	}
	return w
}

// Unwatch ends a watch.
func (ws *Watches) Unwatch(w *Watch) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.unlinkLocked(&w.link)
}

// WatchSet watches many pending placements with one channel, each for one change. Unlike a [Watch]
// it does not signal that a removal has completed.
type WatchSet struct {
	// C receives a value if Changed may have something to return.
	C chan struct{}

	watches *Watches
	links   []watchLink
	changed []int // guarded by the lock of watches
}

// NewSet returns a set for the indexes below n that watches nothing yet. The caller must call
// [WatchSet.Close] when done.
func (ws *Watches) NewSet(n int) *WatchSet {
	return &WatchSet{C: make(chan struct{}, 1), watches: ws, links: make([]watchLink, n)}
}

// Changed returns the indexes of the identities that may have changed since the previous call. They
// are no longer watched.
func (s *WatchSet) Changed() (indexes []int) {
	s.watches.mu.Lock()
	defer s.watches.mu.Unlock()
	indexes, s.changed = s.changed, nil
	return indexes
}

// Watch watches the identities at some indexes for one change each. The caller must check the state
// after this call. identity is called under a lock.
func (s *WatchSet) Watch(indexes []int, identity func(index int) placement.Identity) {
	s.watches.mu.Lock()
	defer s.watches.mu.Unlock()
	for _, i := range indexes {
		if l := &s.links[i]; !l.linked {
			*l = watchLink{id: identity(i), set: s, index: i}
			s.watches.linkLocked(l)
		}
	}
}

// Close ends all watches of the set.
func (s *WatchSet) Close() {
	s.watches.mu.Lock()
	defer s.watches.mu.Unlock()
	for i := range s.links {
		s.watches.unlinkLocked(&s.links[i])
	}
}

// watchLink is an element of an identity's list of watches. The list is intrusive, so that watching
// a batch allocates nothing for each identity.
type watchLink struct {
	id         placement.Identity
	prev, next *watchLink
	linked     bool

	single chan struct{} // of a Watch
	set    *WatchSet     // otherwise
	index  int           // in set
}

func (ws *Watches) linkLocked(l *watchLink) {
	l.linked, l.prev, l.next = true, nil, ws.heads[l.id]
	if l.next != nil {
		l.next.prev = l
	}
	ws.heads[l.id] = l
}

func (ws *Watches) unlinkLocked(l *watchLink) {
	if !l.linked {
		return
	}
	l.linked = false
	if l.next != nil {
		l.next.prev = l.prev
	}
	switch {
	case l.prev != nil:
		l.prev.next = l.next
	case l.next != nil:
		ws.heads[l.id] = l.next
	default:
		delete(ws.heads, l.id)
		delete(ws.removing, l.id)
	}
}

func (ws *Watches) wake(id placement.Identity) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.wakeLocked(id)
}

func (ws *Watches) wakeLocked(id placement.Identity) {
	head := ws.heads[id]
	if head == nil {
		return
	}
	for l := head; l != nil; l = l.next {
		l.linked = false
		if l.set == nil {
			close(l.single)
			continue
		}
		l.set.changed = append(l.set.changed, l.index)
		select {
		case l.set.C <- struct{}{}:
		default:
		}
	}
	delete(ws.heads, id)
	delete(ws.removing, id)
}

// wakeRemoving wakes the calls that wait for a removal, but not the possibly thousands that
// wait for a confirmation.
func (ws *Watches) wakeRemoving() {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for id := range ws.removing {
		ws.wakeLocked(id)
	}
}

func (ws *Watches) wakeAll() {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for id := range ws.heads {
		ws.wakeLocked(id)
	}
}
