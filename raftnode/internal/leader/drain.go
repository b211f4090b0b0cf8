package leader

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

const (
	// drainWindow is how many placements a draining member is initially ordered to stop
	// concurrently. A larger window would leave identities unavailable for longer, since each has
	// no other owner until it is released. A smaller one would slow the drain, which takes one step
	// per clockTick.
	drainWindow = 256
	// drainWindowMax is how far that window can grow.
	drainWindowMax = placement.BatchCommandsMax
)

// drainer tracks the eviction of placements from draining and blocked members. The next tenure
// does not need it, because every eviction is recorded in the replicated state.
type drainer struct {
	changed atomic.Bool // the members may have changed
	task    serialTask  // finds and proposes the evictions

	// These belong to the task while it runs, and otherwise to the timer goroutine. Both read leaving.
	leaving map[placement.Incarnation]bool
	windows map[placement.Incarnation]*stopWindow
	pacers  map[placement.Incarnation]*drainPacer // for members with a drain rate
	// where the next scan starts; approximate, because it comes from an older view
	cursor snapshot.Cursor
}

// drainPacer is a token bucket that limits a member's evictions to its drain rate. It is empty at
// the start of a tenure.
type drainPacer struct {
	rate uint32
	from lease.Instant // tokens have accumulated since this time
}

// allowance returns how many placements may be evicted now. It is capped at one second's worth, so
// that a member that was slow does not get a burst.
func (p *drainPacer) allowance(now lease.Instant) int {
	p.from = min(max(p.from, now.Add(-time.Second)), now)
	return int(uint64(now.Sub(p.from)) * uint64(p.rate) / uint64(time.Second))
}

// consume records n evictions.
func (p *drainPacer) consume(n int) {
	p.from = p.from.Add(time.Duration((uint64(n)*uint64(time.Second) + uint64(p.rate) - 1) / uint64(p.rate)))
}

// updatePacers returns a pacer for each member with a drain rate. It reuses those in old whose rate
// is unchanged.
func updatePacers(
	v *snapshot.View,
	leaving map[placement.Incarnation]bool,
	old map[placement.Incarnation]*drainPacer,
	now lease.Instant,
) map[placement.Incarnation]*drainPacer {
	paces := map[placement.Incarnation]*drainPacer{}
	for inc := range leaving {
		m := v.Incarnation(inc)
		if m == nil || m.State != placement.MemberDraining || m.DrainRate == 0 {
			continue // blocked members drain without a rate limit
		}
		if p := old[inc]; p != nil && p.rate == m.DrainRate {
			paces[inc] = p
		} else {
			paces[inc] = &drainPacer{m.DrainRate, now}
		}
	}
	return paces
}

// drainStep evicts more placements from leaving members, and ends blocked members that have
// released everything.
func (d *Driver) drainStep(ctx context.Context) {
	idle := d.drain.task.idle()
	// before loading the view, which may miss a change that is flagged later
	changed := idle && d.drain.changed.Swap(false)
	v, now := d.group.View(), d.config.Now()
	if changed {
		d.drain.updateMembers(v, now)
	}
	if len(d.drain.leaving) == 0 {
		return
	}
	if free := d.takeEmptyBlocked(); len(free) > 0 {
		d.tasks.Go(func() {
			d.proposeEnds(ctx, free, func(inc placement.Incarnation) fsm.Body { return &fsm.Leave{Incarnation: inc} })
		})
	}
	if idle {
		d.drain.task.start(&d.tasks, func() { d.evictNext(ctx, v, now) })
	}
}

// evictNext proposes one step's evictions. It may scan the whole index.
func (d *Driver) evictNext(ctx context.Context, v *snapshot.View, now lease.Instant) {
	evict := d.drain.nextEvictions(v, now, func(inc placement.Incarnation) int {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.mu.orders.Stopping(inc)
	})
	if len(evict) > 0 { // a later step retries any eviction that is rejected or has an unknown outcome
		proposeAll(ctx, d.Offers, evict...)
	}
}

// updateMembers finds the leaving members in v.
func (r *drainer) updateMembers(v *snapshot.View, now lease.Instant) {
	r.leaving = leavingMembers(v)
	maps.DeleteFunc(r.windows, func(inc placement.Incarnation, _ *stopWindow) bool { return !r.leaving[inc] })
	r.pacers = updatePacers(v, r.leaving, r.pacers, now)
}

// leavingMembers returns the incarnations whose placements must be evicted.
func leavingMembers(v *snapshot.View) map[placement.Incarnation]bool {
	out := map[placement.Incarnation]bool{}
	for m := range v.Members() {
		if m.State.Leaving() {
			out[m.Incarnation] = true
		}
	}
	return out
}

// takeEmptyBlocked returns the blocked incarnations that own nothing and whose end is not in
// flight, and marks them as proposed. They get no new placements, so ending them before their
// leases expire cannot create a second owner.
func (d *Driver) takeEmptyBlocked() (free []placement.Incarnation) {
	d.mu.Lock()
	defer d.mu.Unlock()
	v := d.group.View() // under the lock, so the view includes every end that the driver has handled
	for inc := range d.drain.leaving {
		m, load := v.Incarnation(inc), v.MemberLoad(inc)
		if m != nil && m.State.Barred() && load.Settled+load.Pending == 0 && !d.mu.proposed[inc] {
			d.mu.proposed[inc] = true
			free = append(free, inc)
		}
	}
	slices.Sort(free)
	return free
}

// stopWindow is how many placements a member may be stopping concurrently.
type stopWindow struct {
	size      int
	requested int // in the previous step
}

// adapt sets the window for a step at which the member has yet to release stopping placements.
// It doubles if the member has released at least half a window since the previous step and has
// nothing left to release, and halves if the member is behind.
func (w *stopWindow) adapt(stopping int) {
	switch {
	case stopping > 0:
		w.size /= 2
	case 2*w.requested >= w.size:
		w.size *= 2
	}
	*w = stopWindow{size: min(max(w.size, drainWindow), drainWindowMax)}
}

// nextEvictions returns the evictions to propose now. It continues the previous step's scan until
// it has as many as the members may stop, or reaches the end of the index.
// stoppingOn returns how many placements a member was asked to stop and has not released.
func (r *drainer) nextEvictions(v *snapshot.View, now lease.Instant, stoppingOn func(placement.Incarnation) int) (list []fsm.Body) {
	quota := map[placement.Incarnation]int{}
	for inc := range r.leaving {
		if settled := int(v.MemberLoad(inc).Settled); settled > 0 {
			stopping := stoppingOn(inc)
			if r.windows[inc] == nil {
				r.windows[inc] = &stopWindow{}
			}
			r.windows[inc].adapt(stopping)
			quota[inc] = max(0, min(r.windows[inc].size, settled)-stopping)
		}
	}
	for inc, p := range r.pacers {
		quota[inc] = min(quota[inc], p.allowance(now))
	}
	for inc, n := range quota {
		if n == 0 {
			delete(quota, inc)
		}
	}
	if len(quota) == 0 {
		return nil
	}
	next, complete := v.ScanOwned(slices.Collect(maps.Keys(quota)), r.cursor, math.MaxInt, func(p snapshot.Placement) bool {
		if len(list) == placement.BatchCommandsMax || len(quota) == 0 {
			return false
		}
		if e := &p.Entry; !e.Draining && quota[e.Owner] > 0 {
			quota[e.Owner]--
			if quota[e.Owner] == 0 {
				delete(quota, e.Owner)
			}
			list = append(list, &fsm.Evict{Identity: p.Identity, Epoch: e.Epoch, Drain: true})
			r.windows[e.Owner].requested++
			if pace := r.pacers[e.Owner]; pace != nil {
				pace.consume(1)
			}
		}
		return true
	})
	r.cursor = next
	if complete {
		r.cursor = 0 // the next step starts over
	}
	return list
}

// End stops renewing an incarnation's lease and notifies the member, so the incarnation expires
// with its current lease. The effect lasts only for this tenure. End returns [ErrGone] if the
// incarnation is not alive. caller becomes the [fsm.Command.Caller] of the expiry.
func (d *Driver) End(inc placement.Incarnation, caller string) error {
	if m := d.group.View().Incarnation(inc); m == nil || !m.State.Alive() {
		return ErrGone
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.ended[inc] = caller
	if s := d.mu.sessions[inc]; s != nil {
		s.End(ErrGone)
	}
	return nil
}
