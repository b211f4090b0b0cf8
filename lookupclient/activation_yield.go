package lookupclient

import (
	"context"

	routing "github.com/berth/berth/lookupclient/internal/route"
)

// This file lets a running handler of a serial kind give up its turn, and take another.

// yieldState is part of a request. The activation's mutex guards it.
type yieldState struct {
	keepsTurn    bool // it must not yield
	hasYielded   bool
	wakesAtYield uint32 // requestGate.wakes when it first did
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

// mayYield reports whether r may let the waiting requests run before its change.
func (a *Activation) mayYield(r *request) bool {
	// If the caller of r holds a turn, a waiting request may call it, so yielding would create a cycle.
	if len(routing.Turns(r.Parent)) > 0 {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return !r.keepsTurn
}

// yieldTurn moves r behind the waiting requests, and waits until r has the turn again. Nothing else
// ends that wait, because the handler must not continue beside another. It reports false if the
// handler has returned meanwhile, having left the call to another goroutine.
func (a *Activation) yieldTurn(r *request) (hasTurn bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.gate.calls.first == r && r.next != r {
		turn := make(chan struct{})
		r.turn = turn
		if !r.hasYielded {
			r.hasYielded = true
			r.wakesAtYield = a.gate.wakes
		}
		a.gate.calls.first = r.next // the list is circular
		r.next.wake()
		a.mu.Unlock()
		<-turn
		a.mu.Lock()
	}
	return a.gate.calls.first == r
}
