package leader

import (
	"github.com/berth/berth/placement"
)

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
// must call [Driver.Unwatch] when done.
func (d *Driver) Watch(id placement.Identity) *Watch {
	w := &Watch{C: make(chan struct{})}
	w.link = watchLink{id: id, single: w.C}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.linkLocked(&w.link)
	// Check under the lock. A removal that starts later is a change of the identity or a member's
	// end that the driver has yet to handle, so it wakes the watch.
	if e, _ := d.group.View().Lookup(id); e.Phase == placement.Tombstone {
		d.mu.removing[id] = struct{}{}
	}
	return w
}

// Unwatch ends a watch.
func (d *Driver) Unwatch(w *Watch) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unlinkLocked(&w.link)
}

// WatchSet watches many pending placements with one channel, each for one change. Unlike a [Watch]
// it does not signal that a removal has completed.
type WatchSet struct {
	// C receives a value if Changed may have something to return.
	C chan struct{}

	driver  *Driver
	links   []watchLink
	changed []int // guarded by the driver's lock
}

// WatchAll watches the identities. The caller must check the state after this call, and must call
// [WatchSet.Close] when done.
func (d *Driver) WatchAll(ids []placement.Identity) *WatchSet {
	s := &WatchSet{C: make(chan struct{}, 1), driver: d, links: make([]watchLink, len(ids))}
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, id := range ids {
		s.links[i] = watchLink{id: id, set: s, index: i}
		d.linkLocked(&s.links[i])
	}
	return s
}

// Changed returns the indexes of the identities that may have changed since the previous call. They
// are no longer watched.
func (s *WatchSet) Changed() (indexes []int) {
	s.driver.mu.Lock()
	defer s.driver.mu.Unlock()
	indexes, s.changed = s.changed, nil
	return indexes
}

// Rewatch watches the identity at an index for one more change.
func (s *WatchSet) Rewatch(index int) {
	s.driver.mu.Lock()
	defer s.driver.mu.Unlock()
	if l := &s.links[index]; !l.linked {
		s.driver.linkLocked(l)
	}
}

// Close ends all watches of the set.
func (s *WatchSet) Close() {
	s.driver.mu.Lock()
	defer s.driver.mu.Unlock()
	for i := range s.links {
		s.driver.unlinkLocked(&s.links[i])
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

func (d *Driver) linkLocked(l *watchLink) {
	l.linked, l.prev, l.next = true, nil, d.mu.watches[l.id]
	if l.next != nil {
		l.next.prev = l
	}
	d.mu.watches[l.id] = l
}

func (d *Driver) unlinkLocked(l *watchLink) {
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
		d.mu.watches[l.id] = l.next
	default:
		delete(d.mu.watches, l.id)
		delete(d.mu.removing, l.id)
	}
}

func (d *Driver) wakeLocked(id placement.Identity) {
	head := d.mu.watches[id]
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
	delete(d.mu.watches, id)
	delete(d.mu.removing, id)
}

// wakeRemovingLocked wakes the calls that wait for a removal, but not the possibly thousands that
// wait for a confirmation.
func (d *Driver) wakeRemovingLocked() {
	for id := range d.mu.removing {
		d.wakeLocked(id)
	}
}

func (d *Driver) wakeAllLocked() {
	for id := range d.mu.watches {
		d.wakeLocked(id)
	}
}
