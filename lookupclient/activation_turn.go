package lookupclient

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	routing "github.com/berth/berth/lookupclient/internal/route"
)

// This file has the rules of a turn. The requests of a serial kind run one at a time, and a handler in
// State.Batch gives up its turn, and takes another.
//
//	state    event                                 function            next state
//	(new)    no other request has the turn         enqueue             running
//	(new)    another has it                        enqueue             queued
//	queued   the one ahead returns or yields       finish, waitBehind  running
//	queued   it times out, or is canceled          finish              finished
//	queued   the activation begins to stop         rejectQueued        finished
//	running  its change waits for a batch          yieldTurn           yielded
//	running  earlier changes must return first     yieldToReady        ready
//	running  the handler returns                   finish              finished
//	running  it begins to watch the value          park                parked
//	parked   its watch ends                        unpark              yielded
//	yielded  another request has run its change    markReady           ready
//	yielded  the one ahead returns or yields       finish, waitBehind  running
//	ready    the one ahead returns or yields       finish, waitBehind  running
//
// A yielded or ready request also finishes if its handler has left the call to another goroutine, and
// returns. A stop rejects neither. A parked request is a subscriber. The queue has three parts:
//
//  1. The request that has the turn.
//  2. The ready requests, whose changes have run, in the order of those changes.
//  3. New requests, and those whose changes are pending, in the order in which they began to wait.

// turnState is part of a request. The activation's mutex guards it.
type turnState struct {
	prev, next *request      // nil once it has finished
	turn       chan struct{} // non-nil while it is queued, yielded or ready; closed when that ends
	turnBegan  time.Time     // of its latest turn

	keepsTurn      bool // it yields only to ready requests
	isReady        bool // its change has run, and it waits to return from Batch
	isParked       bool // it is inside State.Watch
	hasYielded     bool
	wakesAtYield   uint32 // requestGate.wakes when it first did
	stopExtensions uint8

	actsFor atomic.Pointer[request] // whose change it is running, or nil; needs no mutex
}

// requestGate holds the requests of one activation. The activation's mutex guards it.
type requestGate struct {
	// calls take turns: for a Serial kind, only the oldest one runs. subscribers take none.
	calls, subscribers requestList
	count              int32 // of calls
	// abandoned indicates that the member has stopped waiting for the requests.
	abandoned bool
	// unused indicates that only calls of Activation.Do or deliveries keep the activation from being passivated.
	unused bool
	// drainsJobs indicates that a graceful stop lets no job start. sparesJobs indicates that the running jobs
	// continue, and may take turns, although the gate is closed.
	drainsJobs, sparesJobs bool
	// livesInMemory and sockets exempt the activation from the default Kind.IdleTimeout.
	livesInMemory bool
	sockets       int32 // upgraded connections, which may outlast their handlers

	wakes    uint32        // counts the calls of Activation.WakeBy
	stopping chan struct{} // nil until Activation.Stopping is called
	stuck    *stuckQueue   // nil unless requests wait for a handler that has timed out
	jobs     *jobDrainer   // nil until the identity has a job or a message
}

func (g *requestGate) empty() bool { return g.calls.first == nil && g.subscribers.first == nil }

// inUse reports whether there is a request that restarts the idle time.
func (g *requestGate) inUse() bool {
	for _, list := range []requestList{g.calls, g.subscribers} {
		for r := range list.all {
			if r.isUse() {
				return true
			}
		}
	}
	return false
}

func (g *requestGate) add(r *request) {
	if r.mode == modeSubscriber || r.isParked {
		g.subscribers.add(r)
		return
	}
	g.count++
	g.calls.add(r)
}

func (g *requestGate) remove(r *request) {
	if r.mode == modeSubscriber || r.isParked {
		g.subscribers.remove(r)
		return
	}
	g.count--
	g.calls.remove(r)
}

// enqueue adds r to the activation's requests. If r has to wait, it returns the channel to wait on.
func (a *Activation) enqueue(r *request) (turn <-chan struct{}, err error) {
	var outer *request
	takesTurn := a.kind.Serial && r.mode != modeSubscriber
	if takesTurn {
		outer, _ = r.Parent.Value(requestKey{a}).(*request)
	}
	// Contexts are read without the mutex, because they may belong to the application.
	cleanup := takesTurn && r.isCleanup()
	callback := a.closed.Load() != nil && slices.Contains(routing.Chain(r.Parent), a.Epoch)
	a.mu.Lock()
	defer a.mu.Unlock()
	cause := a.stopCause()
	if takesTurn && a.gate.spares(r) {
		cause = a.scope.Cause()
	}
	switch {
	case cause != nil && (!callback || a.gate.calls.first == nil || a.scope.Cause() != nil):
		return nil, goneError(a.host().name, a.Identity, cause)
	case cause != nil:
		// The stop waits for a handler that waits for r, so r must not wait for the next owner.
		if a.kind.Serial || r.mode == modeSubscriber || isCrash(cause) {
			return nil, fmt.Errorf("%w: %v: a call chain returned to it while it stops", ErrBusy, a.Identity)
		}
	case r.purpose == purposeDelivery && a.gate.unused:
		return nil, errIdleSender
	case !takesTurn:
	case a.gate.calls.first == nil:
		r.turnBegan = time.Now()
	case a.gate.calls.first == outer || a.gate.acting() == outer:
		return nil, fmt.Errorf("%w: %v: a handler of a serial kind called its own identity", ErrDeadlock, a.Identity)
	case int(a.gate.count) > a.kind.MaxQueued && !cleanup:
		return nil, fmt.Errorf("%w: %v: %d requests are waiting", ErrBusy, a.Identity, a.kind.MaxQueued)
	default:
		r.turn = make(chan struct{})
	}
	a.gate.unused = a.gate.unused && !r.isUse()
	a.gate.add(r)
	return r.turn, nil
}

// finish removes r from the activation's requests. The last request of a stopping activation lets
// the stop continue.
func (a *Activation) finish(r *request) {
	if r.isUse() {
		a.kind.recent.touch(a) // first, so that the activation never looks idle with an old time
	}
	a.mu.Lock()
	if r.next == nil { // closeGate rejected it
		a.mu.Unlock()
		return
	}
	a.gate.remove(r)
	r.wake() // a goroutine of the handler may still be in yieldTurn
	if next := a.gate.calls.first; next != nil {
		next.wake()
	}
	last, abandoned := a.gate.empty() && a.closed.Load() != nil, a.gate.abandoned
	if last {
		a.gate.freeStuckQueue()
	}
	unused := a.gate.unused && a.gate.empty()
	a.gate.unused = a.gate.unused && !unused
	a.mu.Unlock()
	switch t := a.kind.table; {
	case last && !abandoned:
		t.host.post(func() { t.advanceStop(a) })
	case last && a.kind.Deactivate != nil:
		go a.deactivate(a.scope.Context())
	case unused: // the loop's next tick could find the next call running
		t.host.post(func() { t.passivate(a.kind) })
	}
}

// rejectQueued ends the requests that have not started.
func (g *requestGate) rejectQueued() {
	for _, r := range slices.Collect(g.calls.all) {
		// A handler that has yielded its turn has started, so it must not be rejected and retried.
		if r.turn != nil && !r.hasYielded && !g.spares(r) {
			g.remove(r)
			r.wake()
		}
	}
}

// wake ends the wait of a request, if it is waiting.
func (r *request) wake() {
	if r.turn != nil {
		r.turnBegan = time.Now()
		r.isReady = false
		close(r.turn)
		r.turn = nil
	}
}

// hasQueuedRequests reports whether any request waits for a turn.
func (a *Activation) hasQueuedRequests() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.kind.Serial && a.gate.count > 1
}

// turnAhead returns the ID of the turn behind which r is queued. It returns zero if that turn has
// made no call, or r no longer waits.
func (a *Activation) turnAhead(r *request) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	if r.turn == nil || r.next == nil {
		return 0
	}
	return a.gate.acting().turnID.Load()
}

// recordWake records a call of WakeBy. The running handler may have yet to store the deadline. It
// keeps its turn from now on, so that Kind.Alarm cannot run before that.
func (a *Activation) recordWake() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.gate.wakes++
	if r := a.gate.calls.first; r != nil {
		r.keepsTurn = true
	}
}

// hasWakeSinceYield reports whether there may be a deadline that the running handler has not seen.
func (a *Activation) hasWakeSinceYield() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.gate.calls.first
	return r != nil && r.hasYielded && r.wakesAtYield != a.gate.wakes
}

// turnOf reports whether a call with ctx can be in a turn. It returns the request that holds the turn,
// or nil if ctx does not come from that request.
func (a *Activation) turnOf(ctx context.Context) (_ *request, inTurn bool) {
	r, _ := ctx.Value(requestKey{a}).(*request)
	isSubscriber := r == nil && ctx.Value(subscriberKey{a}) != nil
	a.mu.Lock()
	defer a.mu.Unlock()
	if r != nil {
		return r, a.gate.calls.first == r
	}
	mayBeHandler := a.gate.calls.first != nil && !isSubscriber
	return nil, mayBeHandler || a.state() == stateDeactivating
}

// isNested reports whether a caller of r holds a turn.
func (r *request) isNested() bool { return len(routing.Turns(r.Parent)) > 0 }

// keepsTurn reports whether r must write its change before a waiting request runs.
func (a *Activation) keepsTurn(r *request) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return r.keepsTurn
}

// yieldTurn moves r behind the waiting requests, and waits until r has the turn again. It reports
// false if the handler has returned meanwhile, having left the call to another goroutine.
func (a *Activation) yieldTurn(r *request) (hasTurn bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.gate.calls.first == r {
		a.waitBehind(r, r.prev) // the list is circular
	}
	return a.gate.calls.first == r
}

// yieldToReady lets the handlers of earlier changes continue before r. No other request gets a turn.
func (a *Activation) yieldToReady(r *request) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.gate.calls.first == r && r.next.isReady {
		r.isReady = true
		a.waitBehind(r, a.gate.lastReady())
	}
}

// waitBehind moves r, which has the turn, behind another request, and waits for its next turn. Only
// the handler's return ends that wait early, because the handler must not continue beside another.
// The caller holds the mutex, which the wait releases.
func (a *Activation) waitBehind(r, ahead *request) {
	if ahead == r {
		return
	}
	turn := make(chan struct{})
	r.turn = turn
	a.recordYield(r)
	a.gate.calls.moveBehind(r, ahead)
	a.gate.calls.first.wake()
	a.mu.Unlock()
	<-turn
	a.mu.Lock()
}

// recordYield records that other requests may run before r continues. The caller holds the mutex.
func (a *Activation) recordYield(r *request) {
	if !r.hasYielded {
		r.hasYielded = true
		r.wakesAtYield = a.gate.wakes
	}
}

// park makes r, which has the turn, a subscriber until unpark.
func (a *Activation) park(r *request) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.gate.calls.first != r { // the handler has left the call to another goroutine, and has returned
		return
	}
	a.recordYield(r)
	a.gate.remove(r)
	r.isParked = true
	a.gate.add(r)
	if next := a.gate.calls.first; next != nil {
		next.wake()
	}
}

// unpark waits until a parked request has the turn again, or its handler has returned.
func (a *Activation) unpark(r *request) {
	a.mu.Lock()
	if hasReturned := r.next == nil; hasReturned || !r.isParked {
		a.mu.Unlock()
		return
	}
	a.gate.remove(r)
	r.isParked = false
	turn := make(chan struct{})
	r.turn = turn
	a.gate.add(r)
	if a.gate.calls.first == r {
		r.wake()
	}
	a.mu.Unlock()
	<-turn
}

// markReady gives the next turns to the requests whose changes have just run, in that order.
func (a *Activation) markReady(turns []*heldTurn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.gate.calls.first == nil {
		return
	}
	last := a.gate.lastReady()
	for _, t := range turns {
		r := (*request)(t)
		// The request that has run the batch does not wait, and neither does one that has returned.
		if isWaiting := r.turn != nil; isWaiting && !r.isReady {
			r.isReady = true
			a.gate.calls.moveBehind(r, last)
			last = r
		}
	}
}

// lastReady returns the last ready request, or the running one if none is ready.
func (g *requestGate) lastReady() *request {
	last := g.calls.first
	for last.next != g.calls.first && last.next.isReady {
		last = last.next
	}
	return last
}

// acting returns the request whose code is running in the current turn. Its calls carry that
// request's turn ID, even if another request's goroutine makes them.
func (g *requestGate) acting() *request {
	return cmp.Or(g.calls.first.actsFor.Load(), g.calls.first)
}

// waitingTurns returns the turns of other identities that cannot end before the turn of r does.
func (r *request) waitingTurns() []uint64 {
	turns := routing.Turns(r.Parent)
	// A call that is inside Batch waits for r too. It has started, so it cannot be rejected. Its
	// callers count as those of r instead, so that a cycle ends by rejecting the call that r makes.
	if nested := r.activation.nestedBatch.Load(); nested != nil && nested != r {
		return slices.Concat(turns, routing.Turns(nested.Parent))
	}
	return turns
}
