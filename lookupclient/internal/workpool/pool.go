// Package workpool limits the concurrent calls of one kind's Activate callback, and breaks the
// deadlock in which the running calls wait for queued ones. A member has one [Pool] for each kind.
// The pool starts no goroutine and no timer: the member's loop calls [Pool.CheckStall] on each tick.
package workpool

import (
	"container/list"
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
// It separates queueing from waiting: the member's loop queues activations in order without
// blocking, and their goroutines wait. It is safe for concurrent use.
//
// The running calls may be waiting for queued ones, by any path: through another member, or under
// an unrelated context. The pool cannot see that, so it reacts to the stall instead. It starts
// overflow calls beyond its limit, and doubles their number for as long as the stall lasts. It takes
// the newest first, because an activation is queued after the call that waits for it.
type Pool struct {
	Kind  string // of the activations
	Limit int    // of regular calls

	mu            sync.Mutex
	waiting       list.List // of *Ticket, oldest first
	running       int       // not counting overflow calls
	overflow      int       // overflow calls that are running
	overflowLimit int       // zero unless the pool has stalled
	progress      time.Time // when a regular call last started or returned, or overflowLimit grew
	returns       uint64    // regular calls that have returned
	reaching      int       // running calls that have placed an identity of this kind
	overtaken     bool      // an overflow call has finished while all regular calls were stalled
}

// Ticket is one activation's place in the pool.
type Ticket struct {
	Granted  chan struct{} // closed when the call may start
	Overflow bool          // the call exceeds the limit; set before Granted is closed

	pool           *Pool
	place          *list.Element // nil once it is granted
	returnsAtStart uint64        // Pool.returns when an overflow call was granted
	reaches        bool          // counted in Pool.reaching
	released       bool
}

// Enqueue returns a ticket that is granted now or later. The caller must release it, even if it was
// never granted.
func (p *Pool) Enqueue() *Ticket {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := &Ticket{pool: p, Granted: make(chan struct{})}
	t.place = p.waiting.PushBack(t)
	p.grantLocked()
	return t
}

// grantLocked starts as many waiting calls as the limits allow.
func (p *Pool) grantLocked() {
	for p.waiting.Len() > 0 {
		var t *Ticket
		switch {
		case p.running < p.Limit:
			t = p.waiting.Remove(p.waiting.Front()).(*Ticket)
			p.running, p.progress = p.running+1, time.Now()
		case p.overflow < p.overflowLimit:
			t = p.waiting.Remove(p.waiting.Back()).(*Ticket)
			t.Overflow, t.returnsAtStart = true, p.returns
			p.overflow++
		default:
			return
		}
		t.place = nil
		close(t.Granted)
	}
}

func (p *Pool) nestedLocked() bool { return p.reaching > 0 || p.overtaken }

// Release gives up the ticket's slot, or its place in the queue.
func (t *Ticket) Release() {
	p := t.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	t.released = true
	switch {
	case t.place != nil:
		p.waiting.Remove(t.place)
	case t.Overflow:
		p.overflow--
		p.overtaken = p.overtaken || t.returnsAtStart == p.returns
	default:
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
	if p.waiting.Len() == 0 {
		return
	}
	stall := stallFirst
	if p.nestedLocked() {
		stall = stallNested
	} else if p.overflowLimit > 0 {
		stall = stallNext
	}
	if now := time.Now(); now.Sub(p.progress) >= stall {
		p.overflowLimit, p.progress = min(2*p.overflowLimit+1, p.overflow+p.waiting.Len()), now
		p.grantLocked()
	}
}

// ticketKey is the context key for the ticket of the Activate call that a context is derived from.
type ticketKey struct{}

// Context returns the context for the ticket's call, in which NotePlacing finds the ticket.
func (t *Ticket) Context(parent context.Context) context.Context {
	return context.WithValue(parent, ticketKey{}, t)
}

// NotePlacing tells the pool if ctx belongs to an Activate call that places an identity of its own
// kind. The pool then reacts to a stall sooner.
func NotePlacing(ctx context.Context, ids ...placement.Identity) {
	t, _ := ctx.Value(ticketKey{}).(*Ticket)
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
