package lookupclient

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	routing "github.com/berth/berth/lookupclient/internal/route"
)

// This file lets a running handler of a serial kind give up its turn, and take another. The queue
// then has three parts:
//
//  1. The request that has the turn.
//  2. The ready requests, whose changes have run, in the order of those changes.
//  3. New requests, and those whose changes are pending, in the order in which they began to wait.

// yieldState is part of a request. The activation's mutex guards it.
type yieldState struct {
	keepsTurn      bool // it yields only to ready requests
	isReady        bool // its change has run, and it waits to return from Batch
	hasYielded     bool
	wakesAtYield   uint32 // requestGate.wakes when it first did
	stopExtensions uint8

	actsFor atomic.Pointer[request] // whose change it is running, or nil; needs no mutex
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
	if !r.hasYielded {
		r.hasYielded = true
		r.wakesAtYield = a.gate.wakes
	}
	a.gate.calls.moveBehind(r, ahead)
	a.gate.calls.first.wake()
	a.mu.Unlock()
	<-turn
	a.mu.Lock()
}

// markReady gives the next turns to the requests whose changes have just run, in that order.
func (a *Activation) markReady(requests []*request) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.gate.calls.first == nil {
		return
	}
	last := a.gate.lastReady()
	for _, r := range requests {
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
	cell := r.activation.cell
	if cell == nil {
		return turns
	}
	// A call that is inside Batch waits for r too. It has started, so it cannot be rejected. Its
	// callers count as those of r instead, so that a cycle ends by rejecting the call that r makes.
	if nested := cell.nestedCall(); nested != nil && nested != r {
		return slices.Concat(turns, routing.Turns(nested.Parent))
	}
	return turns
}

// stopExtensionsMax is how often one handler can extend a stop. Without a limit, handlers that call
// Batch in a loop would never time out.
const stopExtensionsMax = 4

// extendStop restarts Kind.StopTimeout for a handler that returns from Batch during a stop. Up to
// Kind.MaxQueued such handlers run one by one, and their changes are already stored.
func (a *Activation) extendStop(r *request) {
	if a.closed.Load() == nil {
		return
	}
	a.mu.Lock()
	extends := r.hasYielded && r.stopExtensions < stopExtensionsMax
	if extends {
		r.stopExtensions++
	}
	a.mu.Unlock()
	if extends {
		a.host().post(func() { a.kind.table.restartStopWait(a) })
	}
}

// restartStopWait gives the running handler a whole Kind.StopTimeout, unless it may no longer act.
func (t *activationTable) restartStopWait(a *Activation) {
	if w := t.stopWaits[a]; w != nil && a.scope.Cause() == nil {
		w.deadline = time.Now().Add(a.kind.StopTimeout)
	}
}
