package lookupclient

import (
	"context"
	"fmt"
	"slices"
	"time"

	routing "github.com/berth/berth/lookupclient/internal/route"
)

// This file admits requests to an activation. It runs on the callers' goroutines.

// requestGate holds the requests of one activation. The activation's mutex guards it.
type requestGate struct {
	// calls take turns: for a Serial kind, only the oldest one runs. subscribers take none.
	calls, subscribers requestList
	count              int32 // of calls
	// abandoned indicates that the member has stopped waiting for the requests.
	abandoned bool
	// unused indicates that only calls of Activation.Do keep the activation from being passivated.
	unused   bool
	stopping chan struct{} // nil until Activation.Stopping is called
}

func (g *requestGate) empty() bool { return g.calls.first == nil && g.subscribers.first == nil }

// inUse reports whether there is a request that does not come from Activation.Do.
func (g *requestGate) inUse() bool {
	for r := range g.calls.all {
		if r.mode != modeInternal {
			return true
		}
	}
	return g.subscribers.first != nil
}

func (g *requestGate) add(r *request) {
	if r.mode == modeSubscriber {
		g.subscribers.add(r)
		return
	}
	g.count++
	g.calls.add(r)
}

func (g *requestGate) remove(r *request) {
	if r.mode == modeSubscriber {
		g.subscribers.remove(r)
		return
	}
	g.count--
	g.calls.remove(r)
}

// admit returns nil once r may run. The caller must then call finish.
func (a *Activation) admit(r *request) error {
	turn, err := a.enqueue(r)
	if turn == nil {
		return err
	}
	if o, ok := r.Parent.(routing.Observer); ok {
		o.Queued()
	}
	timeout := time.NewTimer(a.kind.QueueTimeout)
	defer timeout.Stop()
	select {
	case <-turn:
	case <-r.Done():
		err = fmt.Errorf("%w: %v: %w", ErrBusy, a.Identity, context.Cause(r))
	case <-timeout.C:
		err = fmt.Errorf("%w: %v: the request waited for %v", ErrBusy, a.Identity, a.kind.QueueTimeout)
	}
	if cause := a.stopCause(); cause != nil {
		err = a.kind.table.m.gone(a.Identity, cause)
	}
	if err != nil {
		a.finish(r)
	}
	return err
}

// enqueue adds r to the activation's requests. If r has to wait, it returns the channel to wait on.
func (a *Activation) enqueue(r *request) (turn <-chan struct{}, err error) {
	var outer *request
	takesTurn := a.kind.Serial && r.mode != modeSubscriber
	if takesTurn {
		outer, _ = r.Parent.Value(requestKey{a}).(*request)
	}
	// Contexts are read without the mutex, because they may belong to the application.
	callback := a.closed.Load() != nil && slices.Contains(routing.Chain(r.Parent), a.Epoch)
	a.mu.Lock()
	defer a.mu.Unlock()
	switch cause := a.stopCause(); {
	case cause != nil && (!callback || a.gate.calls.first == nil || a.scope.Cause() != nil):
		return nil, a.kind.table.m.gone(a.Identity, cause)
	case cause != nil:
		// The stop waits for a handler that waits for r, so r must not wait for the next owner.
		if a.kind.Serial || r.mode == modeSubscriber || isPanic(cause) {
			return nil, fmt.Errorf("%w: %v: a call chain returned to it while it stops", ErrBusy, a.Identity)
		}
	case !takesTurn || a.gate.calls.first == nil:
	case a.gate.calls.first == outer:
		return nil, fmt.Errorf("%w: %v: a handler of a serial kind called its own identity", ErrBusy, a.Identity)
	case int(a.gate.count) > a.kind.MaxQueued:
		return nil, fmt.Errorf("%w: %v: %d requests are waiting", ErrBusy, a.Identity, a.kind.MaxQueued)
	default:
		r.turn = make(chan struct{})
	}
	a.gate.add(r)
	return r.turn, nil
}

// finish removes r from the activation's requests. The last request of a stopping activation lets
// the stop continue.
func (a *Activation) finish(r *request) {
	if r.mode != modeInternal {
		a.kind.recent.touch(a) // first, so that the activation never looks idle with an old time
	}
	a.mu.Lock()
	if r.next == nil { // closeGate rejected it
		a.mu.Unlock()
		return
	}
	a.gate.remove(r)
	if next := a.gate.calls.first; next != nil {
		next.wake()
	}
	last, abandoned := a.gate.empty() && a.closed.Load() != nil, a.gate.abandoned
	unused := a.gate.unused && a.gate.empty()
	a.gate.unused = a.gate.unused && !unused
	a.mu.Unlock()
	switch t := a.kind.table; {
	case last && !abandoned:
		t.m.post(func() { t.advanceStop(a) })
	case last && a.kind.Deactivate != nil:
		go a.deactivate(a.scope.Context())
	case unused: // the loop's next tick could find the next call running
		t.m.post(func() { t.passivate(a.kind) })
	}
}

// closeGate makes the activation reject new and waiting requests, and cancels its subscribers. If
// no handler is running, it also cancels the activation's context. Only the first cause is kept.
func (a *Activation) closeGate(cause error) {
	a.mu.Lock()
	a.closeGateLocked(cause)
	idle := a.gate.empty()
	a.mu.Unlock()
	if idle {
		a.scope.Cancel(*a.closed.Load())
	}
}

// closeGateIfIdle is like closeGate, but leaves the gate open if there are requests. If they are
// all calls of Activation.Do, which are no use, the last one makes the loop try again.
func (a *Activation) closeGateIfIdle(cause error) (closed, inUse bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.gate.empty() {
		a.gate.unused = !a.gate.inUse()
		return false, !a.gate.unused
	}
	a.closeGateLocked(cause)
	return true, false
}

func (a *Activation) closeGateLocked(cause error) {
	if !a.closed.CompareAndSwap(nil, &cause) {
		return
	}
	if a.gate.stopping != nil {
		close(a.gate.stopping)
	}
	for calls := &a.gate.calls; calls.first != nil && calls.first.prev.turn != nil; { // waiting requests are the newest
		r := calls.first.prev
		a.gate.remove(r)
		r.wake()
	}
	for r := range a.gate.subscribers.all {
		r.Cancel(cause)
	}
}

// hasRequests reports whether a handler is running.
func (a *Activation) hasRequests() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return !a.gate.empty()
}

// cancelRequests cancels the contexts of the running handlers.
func (a *Activation) cancelRequests(cause error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, list := range []requestList{a.gate.calls, a.gate.subscribers} {
		for r := range list.all {
			r.Cancel(cause)
			if o, ok := r.Parent.(routing.Observer); ok {
				o.Revoked()
			}
		}
	}
}

// abandonRequests reports whether a handler is running. If so, the last one to return calls
// Kind.Deactivate instead of notifying the loop.
func (a *Activation) abandonRequests() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.gate.abandoned = !a.gate.empty()
	return a.gate.abandoned
}
