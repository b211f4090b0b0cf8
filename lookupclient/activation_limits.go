package lookupclient

import (
	"container/list"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/leaseclock"
	"github.com/berth/berth/lookupclient/internal/reports"
	"github.com/berth/berth/lookupclient/internal/ticks"
	"github.com/berth/berth/placement"
)

// This file finds the activations and placements that are past Kind.IdleTimeout, or above Kind.MaxResident.

// firstRequestWait is how long a new activation is safe from eviction if it has had no request.
// Otherwise a member at its maximum could evict it before the requester arrives, again and again.
const firstRequestWait = 500 * time.Millisecond

// recencyList orders the activations of one kind that may be passivated, least recently used first.
// It is safe for concurrent use.
type recencyList struct {
	mu      sync.Mutex
	entries list.List // of *recency
}

// recency records the last use of an activation.
type recency struct {
	activation *Activation
	at         time.Time
	used       bool // false until the first request
}

// passivates reports whether the kind stops activations that are idle or too many.
func (k *hostedKind) passivates() bool { return k.IdleTimeout != 0 || k.MaxResident != 0 }

// stopsIdle reports whether the idle timeout applies now.
func (k *Kind) stopsIdle() bool { return k.IdleTimeout != 0 && (k.KeepsIdle == nil || !k.KeepsIdle()) }

// add starts to track an activation, if its kind has a limit that applies to it.
func (r *recencyList) add(a *Activation) {
	if a.Kept() || !a.kind.passivates() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if a.recency.Load() == nil {
		a.recency.Store(r.entries.PushBack(&recency{activation: a, at: time.Now()}))
	}
}

// remove stops tracking an activation. It is then never idle or evicted, and does not count toward
// Kind.MaxResident.
func (r *recencyList) remove(a *Activation) {
	if e := a.recency.Swap(nil); e != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.entries.Remove(e)
	}
}

// touch records a use of an activation.
func (r *recencyList) touch(a *Activation) {
	if e := a.recency.Load(); e != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.touchLocked(e)
	}
}

func (r *recencyList) touchLocked(e *list.Element) {
	x := e.Value.(*recency)
	x.at, x.used = time.Now(), true
	r.entries.MoveToBack(e) // does nothing if e was removed
}

// expireIfUnused ends the idle time of an activation that has had no request.
func (r *recencyList) expireIfUnused(a *Activation) {
	e := a.recency.Load()
	if e == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if x := e.Value.(*recency); !x.used {
		x.at = time.Time{}
		r.entries.MoveToFront(e)
	}
}

// untilIdle returns the time until an activation that has been unused for some time is to stop.
//
// No caller waits for an idle release, so it is delayed by up to a tenth of the timeout, and at most a
// second, to a multiple of that period on the wall clock. The releases of all members then share log
// entries and invalidations. A wrong clock only loses that sharing.
func (k *Kind) untilIdle(now time.Time, unused time.Duration) time.Duration {
	left, period := k.IdleTimeout-unused, min(k.IdleTimeout/10, time.Second).Truncate(ticks.Interval)
	if period == 0 {
		return left
	}
	return ticks.RoundUp(now, left, period)
}

// untilExcess returns how long takeExcess would return nothing, unless an activation is added.
func (r *recencyList) untilExcess(k *Kind) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch n := r.entries.Len(); {
	case k.MaxResident != 0 && n > k.MaxResident:
		return 0
	case n == 0 || !k.stopsIdle():
		return sleepMax
	}
	now := time.Now()
	return k.untilIdle(now, now.Sub(r.entries.Front().Value.(*recency).at))
}

// takeExcess closes the gates of up to limit activations that are idle or above the maximum, and
// returns them. None is idle unless the member is connected, because it could not be placed again.
func (r *recencyList) takeExcess(k *Kind, limit int, connected bool) (excess []*Activation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	next := r.entries.Front()
	for range min(r.entries.Len(), stopsPerStep) {
		if len(excess) >= limit || next == nil {
			break
		}
		e := next
		next = e.Next()
		x := e.Value.(*recency)
		var cause error
		switch unused := now.Sub(x.at); {
		case connected && k.stopsIdle() && k.untilIdle(now, unused) <= 0:
			cause = ErrIdle
		case k.MaxResident != 0 && r.entries.Len() > k.MaxResident && (x.used || unused >= firstRequestWait):
			cause = ErrEvicted
		default:
			return excess
		}
		if closed, inUse := x.activation.gate.CloseIfIdle(cause, x.activation.isSparedWhenIdle); closed {
			r.entries.Remove(e)
			excess = append(excess, x.activation)
		} else if inUse {
			r.touchLocked(e)
		}
	}
	return excess
}

// unusedQueue holds the placements of one kind that have no activation, for Kind.IdleTimeout. A kind
// that settles on placement gets no activation orders, so the member learns of them only from the
// leader's Owned messages. The member's loop owns it.
type unusedQueue struct {
	queue  []unusedPlacement // oldest first
	queued map[reports.Key]bool
}

type unusedPlacement struct {
	key         reports.Key
	incarnation *leaseclock.Lease
	since       time.Time
}

// inUse reports whether id has an activation, or an order or a caller that waits for one.
func (t *activationTable) inUse(id placement.Identity) bool {
	return t.activations[id] != nil || t.orphans[id] != nil || t.deferred[id] != nil || t.waiters[id] != nil
}

// handleOwned starts the idle time of those placements that have no activation.
func (t *activationTable) handleOwned(list []*apiv1.Held) {
	now := time.Now()
	for _, h := range list {
		p := reports.KeyOf(h)
		k := t.kinds[p.Kind]
		if k == nil || k.IdleTimeout == 0 || k.unused.queued[p] || t.inUse(p.Identity) {
			continue
		}
		if k.unused.queued == nil {
			k.unused.queued = map[reports.Key]bool{}
		}
		k.unused.queued[p] = true
		k.unused.queue = append(k.unused.queue, unusedPlacement{p, t.incarnation, now})
	}
}

// releaseUnused releases the placements of a kind that still have no activation after its idle
// timeout. If one was activated and has stopped since, its epoch has ended, and the cluster ignores
// the release.
func (t *activationTable) releaseUnused(k *hostedKind) {
	u := &k.unused
	for n := 0; n < stopsPerStep && len(u.queue) > 0 && time.Since(u.queue[0].since) >= k.IdleTimeout; n++ {
		p := u.queue[0]
		u.queue[0], u.queue = unusedPlacement{}, u.queue[1:]
		delete(u.queued, p.key)
		if p.incarnation == t.incarnation && !t.inUse(p.key.Identity) && !t.reports.Has(p.key) {
			t.endEpoch(p.key, reports.Released, "")
		}
	}
}
