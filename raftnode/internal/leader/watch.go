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
	C  chan struct{}
	id placement.Identity
}

// Watch watches an identity for one change. The caller must check the state after this call, and
// must call [Driver.Unwatch] when done.
func (d *Driver) Watch(id placement.Identity) *Watch {
	w := &Watch{C: make(chan struct{}), id: id}
	d.mu.Lock()
	defer d.mu.Unlock()
	all := d.mu.watches[id]
	if all == nil {
		all = map[*Watch]struct{}{}
		d.mu.watches[id] = all
	}
	all[w] = struct{}{}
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
	all := d.mu.watches[w.id]
	delete(all, w)
	if len(all) == 0 {
		delete(d.mu.watches, w.id)
		delete(d.mu.removing, w.id)
	}
}

func (d *Driver) wakeLocked(id placement.Identity) {
	for w := range d.mu.watches[id] {
		close(w.C)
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
