package keys

import (
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// This file records the requests that wait for a stop. A long request delays the stop of its own key,
// and the release of all held keys.

// recordArrival records a request for an entry. The caller holds mu.
func (t *Table) recordArrival(e *entry) {
	e.arrivals++
	if e.record == nil {
		return
	}
	if e.state == Held {
		t.heldArrivals++
		if t.heldWaitBegan.IsZero() {
			t.heldWaitBegan = time.Now()
		}
	}
	select {
	case <-e.activation.Stopping():
		if e.waitBegan.IsZero() {
			e.waitBegan = time.Now()
			close(e.awaited)
		}
	default:
	}
}

// Awaited returns a channel that is closed once a request waits for the stop of a key. It returns nil
// for a key that has been dropped.
func (t *Table) Awaited(a *lookupclient.Activation) <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[a.Identity]; e != nil && e.record != nil {
		return e.awaited
	}
	return nil
}

// Arrivals returns a number that grows with each request for id, and for any held key.
func (t *Table) Arrivals(id placement.Identity) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[id]; e != nil {
		return e.arrivals + t.heldArrivals
	}
	return 0
}

// LongestWait returns how long ago the first request arrived that a running request for a keeps
// waiting. It returns zero if there is none.
func (t *Table) LongestWait(a *lookupclient.Activation) (longest time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.heldWaitBegan.IsZero() {
		longest = time.Since(t.heldWaitBegan)
	}
	if e := t.entries[a.Identity]; e != nil && e.record != nil && !e.waitBegan.IsZero() {
		longest = max(longest, time.Since(e.waitBegan))
	}
	return longest
}
