// Package workpool runs the calls of one kind's Activate callback, limits their concurrency, and
// breaks the deadlock in which the running calls wait for queued ones. A member has one [Pool] for
// each kind. An idle pool has no goroutine. It has no timer either: the member's loop calls
// [Pool.CheckStall] on each tick.
package workpool

import (
	"context"
	"sync"
	"time"

	"github.com/berth/berth/placement"
)

// These are how long no call in a full pool may return before the pool starts overflow calls.
const (
	// stallFirst and stallNext apply while the calls may merely be slow. They let few extra calls
	// through to a slow database, and still break a deadlock within the default confirmation timeout.
	stallFirst, stallNext = 1250 * time.Millisecond, 500 * time.Millisecond
	// stallNested applies once there is evidence that the calls wait for activations of their kind.
	stallNested = 100 * time.Millisecond
)

// Pool limits the concurrent calls of one kind's Activate, and starts them in FIFO order.
// No method blocks, and a queued call has no goroutine. It is safe for concurrent use.
//
// The running calls may be waiting for queued ones, by any path: through another member, or under
// an unrelated context. The pool cannot see that, so it reacts to the stall instead. It starts
// overflow calls beyond its limit, and doubles their number for as long as the stall lasts. It takes
// the newest first, because an activation is queued after the call that waits for it.
type Pool struct {
	Kind    string          // of the activations
	Limit   int             // of regular calls
	Workers *sync.WaitGroup // counts the pool's goroutines

	mu            sync.Mutex
	waiting       ticketList // for a slot
	ready         ticketList // for a worker: they have a slot, or are canceled
	spare         bool       // a worker has been started and has not yet taken a ticket
	running       int        // not counting overflow calls
	overflow      int        // overflow calls that are running
	overflowLimit int        // zero unless the pool has stalled
	progress      time.Time  // when a regular call last started or returned, or overflowLimit grew
	returns       uint64     // regular calls that have returned
	reaching      int        // running calls that have placed an identity of this kind
	overtaken     bool       // an overflow call has finished while all regular calls were stalled
}

// Task is one call. A worker calls both methods, and then goes on to other tasks.
type Task interface {
	// Run makes the call.
	Run()
	// Finish is called exactly once: after Run, even if that called runtime.Goexit, or instead of Run
	// if the task was canceled.
	Finish()
}

// Ticket is one task's place in the pool. The pool's mutex guards its fields.
type Ticket struct {
	pool           *Pool
	task           Task
	prev, next     *Ticket // in Pool.waiting or Pool.ready
	slot           slot
	returnsAtStart uint64 // Pool.returns when an overflow call was granted
	reaches        bool   // counted in Pool.reaching
	released       bool
}

// slot is what the pool has granted to a ticket.
type slot uint8

const (
	slotAwaited slot = iota
	slotRegular
	slotOverflow
	slotCanceled
)

// Enqueue queues a task under the unused ticket t.
func (p *Pool) Enqueue(t *Ticket, task Task) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t.pool, t.task = p, task
	p.waiting.push(t)
	p.grantLocked()
	p.ensureWorkerLocked()
}

// Cancel finishes a task without running it, if it still waits for a slot.
func (p *Pool) Cancel(t *Ticket) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t.slot == slotAwaited {
		t.slot = slotCanceled
		p.ready.push(p.waiting.remove(t))
		p.ensureWorkerLocked()
	}
}

// grantLocked gives slots to as many waiting calls as the limits allow.
func (p *Pool) grantLocked() {
	for p.waiting.len > 0 {
		var t *Ticket
		switch {
		case p.running < p.Limit:
			t = p.waiting.first
			t.slot, p.running, p.progress = slotRegular, p.running+1, time.Now()
		case p.overflow < p.overflowLimit:
			t = p.waiting.last
			t.slot, t.returnsAtStart = slotOverflow, p.returns
			p.overflow++
		default:
			return
		}
		p.ready.push(p.waiting.remove(t))
	}
}

// ensureWorkerLocked starts a worker if tickets are ready, unless one is about to take the first.
//
// Invariant: a ready ticket never waits for another call to return. Each worker that leaves ready
// tickets behind has a successor before it makes its call. So calls that block get a goroutine each,
// and a few goroutines serve a burst of quick ones.
func (p *Pool) ensureWorkerLocked() {
	if p.ready.len > 0 && !p.spare {
		p.spare = true
		p.Workers.Go(p.work)
	}
}

// work runs tasks until none is ready.
func (p *Pool) work() {
	t := p.next(nil)
	defer func() {
		if t != nil { // the task has called runtime.Goexit
			t.task.Finish()
			p.mu.Lock()
			defer p.mu.Unlock()
			p.releaseLocked(t)
			p.ensureWorkerLocked()
		}
	}()
	for ; t != nil; t = p.next(t) {
		if t.slot != slotCanceled { // it no longer changes
			t.task.Run()
		}
		t.task.Finish()
	}
}

// next releases a worker's finished ticket, and returns its next one or nil. A new worker passes nil.
func (p *Pool) next(finished *Ticket) (t *Ticket) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if finished == nil {
		p.spare = false
	} else {
		p.releaseLocked(finished)
	}
	if p.ready.len > 0 {
		t = p.ready.remove(p.ready.first)
		p.ensureWorkerLocked()
	}
	return t
}

func (p *Pool) nestedLocked() bool { return p.reaching > 0 || p.overtaken }

// releaseLocked passes on the slot of a finished ticket.
func (p *Pool) releaseLocked(t *Ticket) {
	t.released = true
	switch t.slot {
	case slotOverflow:
		p.overflow--
		p.overtaken = p.overtaken || t.returnsAtStart == p.returns
	case slotRegular:
		p.running, p.returns, p.progress = p.running-1, p.returns+1, time.Now()
		if !p.nestedLocked() {
			p.overflowLimit = 0
		}
	}
	if t.reaches {
		p.reaching--
	}
	p.grantLocked()
	if p.running < p.Limit {
		p.overflowLimit, p.overtaken = 0, false
	}
}

// CheckStall allows more overflow calls if the pool is stalled.
func (p *Pool) CheckStall() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting.len == 0 {
		return
	}
	stall := stallFirst
	if p.nestedLocked() {
		stall = stallNested
	} else if p.overflowLimit > 0 {
		stall = stallNext
	}
	if now := time.Now(); now.Sub(p.progress) >= stall {
		p.overflowLimit, p.progress = min(2*p.overflowLimit+1, p.overflow+p.waiting.len), now
		p.grantLocked()
		p.ensureWorkerLocked()
	}
}

// TicketKey is the key under which the context of a call must have its *Ticket, for [NotePlacing].
type TicketKey struct{}

// NotePlacing tells the pool if ctx belongs to an Activate call that places an identity of its own
// kind. The pool then reacts to a stall sooner.
func NotePlacing(ctx context.Context, ids ...placement.Identity) {
	t, _ := ctx.Value(TicketKey{}).(*Ticket)
	if t == nil {
		return
	}
	p := t.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range ids {
		if id.Kind == p.Kind && !t.reaches && !t.released {
			t.reaches = true
			p.reaching++
		}
	}
}

// IsActivating reports whether ctx belongs to an Activate call.
func IsActivating(ctx context.Context) bool {
	t, _ := ctx.Value(TicketKey{}).(*Ticket)
	return t != nil
}
