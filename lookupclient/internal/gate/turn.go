package gate

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient/internal/route"
)

// This file lets a running handler give up its turn, and take another. The package comment has the states.

// turnState is part of a request. The gate's mutex guards it.
type turnState struct {
	prev, next *Request      // nil once it has finished
	turn       chan struct{} // non-nil while it is queued, yielded or ready; closed when that ends

	keepsTurn      bool // it yields only to ready requests
	hasRead        bool // it has read the value since it began, or was last parked
	isReady        bool // its change has run, and it waits to return from Turn.Share
	isParked       bool
	hasYielded     bool
	stopExtensions uint8
	wakesAtYield   uint32 // Gate.wakes when it first yielded

	actsFor atomic.Pointer[Request] // whose change it is running, or nil; needs no mutex
}

func (s *turnState) hasFinished() bool { return s.next == nil }

// wake ends the wait of a request, if it is waiting.
func (s *turnState) wake() {
	if s.turn != nil {
		s.isReady = false
		close(s.turn)
		s.turn = nil
	}
}

// wakeFirst gives the turn to the first call, if that is waiting. The caller holds the mutex.
func (g *Gate) wakeFirst() {
	if first := g.calls.first; first != nil && first.turn != nil {
		g.turnBegan = now()
		first.wake()
	}
}

var clockStart = time.Now()

// now reads only the monotonic clock, which costs each request less than time.Now, and takes a third of the space.
func now() time.Duration { return time.Since(clockStart) }

// lastReady returns the last ready request, or the running one if none is ready.
func (g *Gate) lastReady() *Request {
	last := g.calls.first
	for last.next != g.calls.first && last.next.isReady {
		last = last.next
	}
	return last
}

// acting returns the request whose code is running in the current turn. Its calls carry that
// request's turn ID, even if another request's goroutine makes them.
func (g *Gate) acting() *Request {
	return cmp.Or(g.calls.first.actsFor.Load(), g.calls.first)
}

// RecordWake records that the identity's alarm is being set. The running handler may have yet to store the deadline.
// That handler keeps its turn from now on, so that the alarm's callback cannot run before the deadline is stored.
func (g *Gate) RecordWake() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.wakes++
	if r := g.calls.first; r != nil {
		r.keepsTurn = true
	}
}

// HasWakeSinceYield reports whether there may be a deadline that the running handler has not seen.
func (g *Gate) HasWakeSinceYield() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	r := g.calls.first
	return r != nil && r.hasYielded && r.wakesAtYield != g.wakes
}

// RecordRead records that the running handler has read the value, and may base a change on that. A read from
// outside the turns counts for the running handler too, which costs that handler only its shared write.
func (g *Gate) RecordRead() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if r := g.calls.first; r != nil {
		r.hasRead = true
	}
}

// Turn is a request as a stored value sees it: a handler that has the turn, or has given it up for a while.
type Turn Request

// Turn returns r as a turn. r must be of a class that takes turns.
func (r *Request) Turn() *Turn { return (*Turn)(r) }

// TurnOf finds the turn in which code with ctx runs.
//
// If ctx comes from a request that takes turns, TurnOf returns that request, and reports whether it has the turn.
// Otherwise the result is nil. The code may then still be a handler that has dropped its context, so inTurn reports
// whether any handler is running, unless ctx comes from a subscriber.
func (g *Gate) TurnOf(ctx context.Context) (_ *Turn, inTurn bool) {
	r, _ := ctx.Value(callKey{g}).(*Request)
	isSubscriber := r == nil && g.IsInSubscriber(ctx)
	g.mu.Lock()
	defer g.mu.Unlock()
	if r != nil {
		return r.Turn(), g.calls.first == r
	}
	return nil, g.calls.first != nil && !isSubscriber
}

// HasRead reports whether [Gate.RecordRead] was called in a turn of t.
func (t *Turn) HasRead() bool {
	t.gate.mu.Lock()
	defer t.gate.mu.Unlock()
	return t.hasRead
}

// CountWaiting returns how many requests wait behind t, which has the turn.
func (t *Turn) CountWaiting() int { return t.gate.countCalls() - 1 }

// Share lets the waiting requests take their turns, so that their changes can join the write of t. The change of t
// must already be queued. Share then calls finish, which gets that change written, and reports whether the change
// has an outcome. hasTurn is false if the handler has left the call to another goroutine, and has returned.
// With keepsTurn, no waiting request runs before finish.
//
// Share returns the result of finish, in the turn in which the handler continues. The handler's timeout does not
// count the time until then.
func (t *Turn) Share(keepsTurn bool, finish func(hasTurn bool) bool) bool {
	r := (*Request)(t)
	yields := !keepsTurn && r.mayYield()
	if isNested := len(route.Turns(r.Parent)) > 0; isNested {
		// The caller of r holds the turn of another identity. A waiting request may call that identity, and
		// would then wait for r, while r waits for that request.
		yields = false
		r.gate.nestedBatch.Store(r)
		defer r.gate.nestedBatch.CompareAndSwap(r, nil)
	}
	r.timeout.pause()
	defer r.timeout.resume(yields)

	hasTurn := !yields || r.yield()
	if !finish(hasTurn) {
		return false
	}
	// A request that has kept its turn continues after the handlers of the changes that have run before its own.
	if !yields {
		r.yieldToReady()
	}
	r.extendStop()
	return true
}

// ActFor calls the application's code for the change of another request, in the turn of t. The code gets a whole
// handler timeout of its own, and a search for deadlocks attributes its calls to that request.
func (t *Turn) ActFor(other *Turn, code func()) {
	timeout := startHandlerTimer((*Request)(other), nil)
	defer timeout.stop()
	t.actsFor.Store((*Request)(other))
	defer t.actsFor.Store(nil)
	code()
}

// PassOn gives the turns after t to the requests whose changes t has just run, in that order.
func (t *Turn) PassOn(next []*Turn) {
	g := t.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.calls.first == nil {
		return
	}
	last := g.lastReady()
	for _, turn := range next {
		r := (*Request)(turn)
		// The request that has run the batch does not wait, and neither does one that has returned.
		if isWaiting := r.turn != nil; isWaiting && !r.isReady {
			r.isReady = true
			g.calls.moveBehind(r, last)
			last = r
		}
	}
}

// Park makes t, which has the turn, a subscriber, and pauses its timeout. resume waits until t has the turn again, or
// its handler has returned.
func (t *Turn) Park() (resume func()) {
	r := (*Request)(t)
	r.gate.hasRunBesideTurns.Store(true)
	r.timeout.pause()
	r.park()
	return func() {
		r.unpark()
		r.timeout.resume(true)
	}
}

// mayYield reports whether a waiting request may run before r has written its change.
func (r *Request) mayYield() bool {
	r.gate.mu.Lock()
	defer r.gate.mu.Unlock()
	return !r.keepsTurn
}

// yield moves r behind the waiting requests, and waits until r has the turn again. It reports
// false if the handler has returned meanwhile, having left the call to another goroutine.
func (r *Request) yield() (hasTurn bool) {
	g := r.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.calls.first == r {
		r.waitBehind(r.prev) // the list is circular
	}
	return g.calls.first == r
}

// yieldToReady lets the handlers of earlier changes continue before r. No other request gets a turn.
func (r *Request) yieldToReady() {
	g := r.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.calls.first == r && r.next.isReady {
		r.isReady = true
		r.waitBehind(g.lastReady())
	}
}

// waitBehind moves r, which has the turn, behind another request, and waits for its next turn. Only
// the handler's return ends that wait early, because the handler must not continue beside another.
// The caller holds the mutex, which the wait releases.
func (r *Request) waitBehind(ahead *Request) {
	if ahead == r {
		return
	}
	g := r.gate
	turn := make(chan struct{})
	r.turn = turn
	r.recordYield()
	g.calls.moveBehind(r, ahead)
	g.wakeFirst()
	g.mu.Unlock()
	<-turn
	g.mu.Lock()
}

// recordYield records that other requests may run before r continues. The caller holds the mutex.
func (r *Request) recordYield() {
	if !r.hasYielded {
		r.hasYielded = true
		r.wakesAtYield = r.gate.wakes
	}
}

func (r *Request) park() {
	g := r.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.calls.first != r { // the handler has left the call to another goroutine, and has returned
		return
	}
	r.recordYield()
	g.remove(r)
	r.isParked = true
	r.hasRead = false // a handler that watches expects the value to change
	g.add(r)
	g.wakeFirst()
}

func (r *Request) unpark() {
	g := r.gate
	g.mu.Lock()
	if r.hasFinished() || !r.isParked {
		g.mu.Unlock()
		return
	}
	g.remove(r)
	r.isParked = false
	turn := make(chan struct{})
	r.turn = turn
	g.add(r)
	g.wakeFirst()
	g.mu.Unlock()
	<-turn
}

// stopExtensionsMax is how often one handler can extend a stop. Without a limit, handlers that share
// writes in a loop would never time out.
const stopExtensionsMax = 4

// extendStop reports a handler that returns from Share during a stop, so that the stop gives it more time. Up to
// Config.MaxQueued such handlers run one by one, and their changes are already stored.
func (r *Request) extendStop() {
	g := r.gate
	if g.Cause() == nil {
		return
	}
	g.mu.Lock()
	extends := r.hasYielded && r.stopExtensions < stopExtensionsMax
	if extends {
		r.stopExtensions++
	}
	g.mu.Unlock()
	if extends {
		r.owner.OnProgress()
	}
}
