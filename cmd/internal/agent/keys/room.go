package keys

import (
	"cmp"
	"container/list"
	"context"
	"sync"
	"time"

	"github.com/berth/berth/internal/rpcinfo"
	"github.com/berth/berth/placement"
)

// This file shares out --capacity. The cluster enforces it for the keys that it places. A key that
// the service generates must fit on this agent, so its request reserves room first.

// rejectedMax is how many rejected keys of a kind an agent retains, even if it has room for more.
const rejectedMax = 10_000

// placementRoomWait is how long a generated key waits for the release of replaced ones.
const placementRoomWait = 3 * time.Second

// kindRoom is one kind's use of its --member-capacity.
type kindRoom struct {
	staying, capacity int
	records           int       // in any state; the cluster counts a key until it is dropped
	creations         int       // reservations of ReserveInKind
	rejected          list.List // of each *entry that may make room, the least recently used first
	notFound          list.List // those of them that have only had status 404 or 410
}

// Purpose is what room is reserved for.
type Purpose int

const (
	// ForRequest is for a request without a key, whose response may have one. It may not use the
	// room for rotations, and waits only while rejected keys can make room.
	ForRequest Purpose = iota
	// ForPlacement is for a key that the service has generated. No other agent can take it, so it
	// waits until its context is done.
	ForPlacement
)

// Reserve waits for room for one key. If ok is true, the caller must call finish, at least once, when
// the key has a record or is not needed.
func (t *Table) Reserve(ctx context.Context, purpose Purpose) (finish func(), ok bool) {
	reserved := &t.counts.placements
	if purpose == ForRequest {
		reserved = &t.counts.Creations
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.hasRoom(purpose) && !t.awaitRoom(ctx, purpose) {
		return nil, false
	}
	*reserved++
	t.makeRoom()
	return t.finisher(reserved), true
}

// ReserveFor is like Reserve for id, which the service has generated. It waits briefly, because the
// key that id replaces may still be stopping. kindCapacity is the kind's --member-capacity, or zero.
func (t *Table) ReserveFor(ctx context.Context, id placement.Identity, kindCapacity int) (finish func(), ok bool) {
	if t.hasRecord(id) {
		return func() {}, true
	}
	ctx, cancel := context.WithTimeout(ctx, placementRoomWait)
	defer cancel()
	if finish, ok = t.Reserve(ctx, ForPlacement); ok && t.isKindFull(id.Kind, kindCapacity) {
		finish()
		return nil, false
	}
	return finish, ok
}

func (t *Table) hasRecord(id placement.Identity) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entries[id]
	return e != nil && e.record != nil
}

// isKindFull does not count reservations, because many requests create no key after all.
func (t *Table) isKindFull(kind string, capacity int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return capacity > 0 && t.roomOf(kind).records >= capacity
}

// ReserveInKind counts a key that a request may create, and reports whether it fits into its kind's
// --member-capacity, where zero means no limit. In either case the caller must call finish, at least once.
func (t *Table) ReserveInKind(kind string, capacity int) (finish func(), fits bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	k := t.roomOf(kind)
	k.creations++
	return t.finisher(&k.creations), capacity == 0 || k.records+k.creations <= capacity
}

// roomOf returns a kind's room. The caller holds mu.
func (t *Table) roomOf(kind string) *kindRoom {
	t.kinds[kind] = cmp.Or(t.kinds[kind], &kindRoom{})
	return t.kinds[kind]
}

// ReserveTentative is like Reserve for a key that an error response has generated, but does not wait.
// Such keys may use half of the capacity.
func (t *Table) ReserveTentative() (finish func(), ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	limit := (t.config.Capacity + 1) / 2
	if limit > 0 && t.counts.tentative >= limit {
		return nil, false
	}
	t.counts.tentative++
	return t.finisher(&t.counts.tentative), true
}

// finisher returns a function that ends one of the reservations in a counter.
func (t *Table) finisher(reserved *int) func() {
	return sync.OnceFunc(func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		*reserved--
		t.signalRoom()
		t.Notify()
	})
}

// hasRoom reports whether one more key fits. The caller holds mu.
func (t *Table) hasRoom(purpose Purpose) bool {
	switch {
	case t.config.Capacity == 0:
		return true
	case purpose == ForRequest:
		return t.counts.Total()+t.counts.Creations < t.config.newKeysMax()
	}
	return t.counts.Total()+t.counts.placements < t.config.Capacity
}

// awaitRoom reports whether there is room before the purpose's wait ends. The caller holds mu, which
// is unlocked during the wait.
func (t *Table) awaitRoom(ctx context.Context, purpose Purpose) bool {
	if purpose == ForRequest {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, rpcinfo.RoomWait)
		defer cancel()
	}
	t.counts.waiters++
	defer func() { t.counts.waiters-- }()
	t.makeRoom()
	for !t.hasRoom(purpose) {
		isHopeless := purpose == ForRequest && t.counts.rejected == 0
		if isHopeless || ctx.Err() != nil {
			return false
		}
		if t.roomChanged == nil {
			t.roomChanged = make(chan struct{})
		}
		changed := t.roomChanged
		t.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		t.mu.Lock()
	}
	return true
}

// signalRoom wakes the callers of Reserve. The caller holds mu.
func (t *Table) signalRoom() {
	if t.roomChanged != nil {
		close(t.roomChanged)
		t.roomChanged = nil
	}
}

// makeRoom releases rejected keys while their room is needed. The caller holds mu.
func (t *Table) makeRoom() {
	for _, k := range t.kinds {
		for k.notFound.Len() > t.config.NotFoundMax {
			t.releaseOldest(&k.notFound)
		}
		for k.rejected.Len() > 0 && t.needsRoom(k) {
			t.releaseOldest(&k.rejected)
		}
	}
}

func (t *Table) releaseOldest(entries *list.List) {
	oldest := entries.Front().Value.(*entry)
	if why, _ := t.reconsider(oldest); why == rejected {
		t.release(oldest.record, why)
	}
}

// needsRoom reports whether a rejected key must go. Until then it stays, because a rejection can leave
// state too, such as a count of wrong PINs.
func (t *Table) needsRoom(k *kindRoom) bool {
	limit := t.config.newKeysMax()
	wanted := t.counts.staying + t.counts.Creations + t.counts.waiters
	isOverbooked := limit > 0 && wanted > limit
	isShortOfRoom := isNearlyFull(t.counts.staying, limit) || isNearlyFull(k.staying, k.capacity)
	return isOverbooked || isShortOfRoom || k.rejected.Len() > rejectedMax
}

// isNearlyFull reports whether less than a tenth of a capacity is free, or nothing. That tenth is for
// the keys that the cluster places, which the table learns of only afterwards.
func isNearlyFull(keys, capacity int) bool {
	return capacity > 0 && keys > capacity-max(1, capacity/10)
}
