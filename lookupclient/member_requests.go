package lookupclient

import (
	"context"
	"fmt"
	"time"
)

// This file admits the requests of Member.Do to an activation. It runs on the callers' goroutines.

// requestGate holds the requests of one activation. The activation's mutex guards it.
type requestGate struct {
	// first is the oldest request in a circular list, or nil. For a Serial kind, only the oldest
	// one runs.
	first *request
	count int32
	// abandoned indicates that the member has stopped waiting for the requests.
	abandoned bool
	stopping  chan struct{} // nil until Activation.Stopping is called
}

// request is one call of Member.Do. It is also the handler's context.
type request struct {
	lazyContext
	activation *Activation

	prev, next *request      // nil outside the gate's list
	turn       chan struct{} // non-nil while the request waits; closed when it may run or is rejected
}

func newRequest(ctx context.Context, a *Activation) *request {
	r := &request{activation: a}
	r.parent, r.source = ctx, r
	return r
}

func (r *request) derive(parent context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	// The member's loop could be held up, so it must not be the one to report a lost lease.
	lease := r.activation.incarnation.ctx
	stopWatch := context.AfterFunc(lease, func() { cancel(context.Cause(lease)) })
	return ctx, func(cause error) {
		stopWatch()
		cancel(cause)
	}
}

// Err reads the clock, like the Err method of an activation's context.
func (r *request) Err() error {
	if inc := r.activation.incarnation; inc.remaining() <= 0 {
		inc.cancel(ErrLeaseLost)
		r.cancel(context.Cause(inc.ctx))
	}
	return r.current(false).Err()
}

// requestKey is the context key for the innermost request to an activation.
type requestKey struct{ activation *Activation }

// Value implements [context.Context].
func (r *request) Value(key any) any {
	if key == (requestKey{r.activation}) {
		return r
	}
	return r.lazyContext.Value(key)
}

func (g *requestGate) add(r *request) {
	if g.count++; g.first == nil {
		g.first, r.prev, r.next = r, r, r
		return
	}
	r.prev, r.next = g.first.prev, g.first
	r.prev.next, r.next.prev = r, r
}

func (g *requestGate) remove(r *request) {
	r.prev.next, r.next.prev = r.next, r.prev
	if g.count--; g.count == 0 {
		g.first = nil
	} else if g.first == r {
		g.first = r.next
	}
	r.prev, r.next = nil, nil
}

// wake ends the wait of a request, if it is waiting.
func (r *request) wake() {
	if r.turn != nil {
		close(r.turn)
		r.turn = nil
	}
}

// admit returns nil once r may run. The caller must then call finish.
func (a *Activation) admit(r *request) error {
	turn, err := a.enqueue(r)
	if turn == nil {
		return err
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
		err = a.kind.loop.m.gone(a.Identity, cause)
	}
	if err != nil {
		a.finish(r)
	}
	return err
}

// enqueue adds r to the activation's requests. If r has to wait, it returns the channel to wait on.
func (a *Activation) enqueue(r *request) (turn <-chan struct{}, err error) {
	var outer *request
	if a.kind.Serial {
		outer, _ = r.parent.Value(requestKey{a}).(*request)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	switch cause := a.stopCause(); {
	case cause != nil:
		return nil, a.kind.loop.m.gone(a.Identity, cause)
	case !a.kind.Serial || a.gate.first == nil:
	case a.gate.first == outer:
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
	a.kind.recent.touch(a) // first, so that the activation never looks idle with an old time
	a.mu.Lock()
	if r.next == nil { // closeGate rejected it
		a.mu.Unlock()
		return
	}
	a.gate.remove(r)
	if a.gate.first != nil {
		a.gate.first.wake()
	}
	last, abandoned := a.gate.first == nil && a.closed.Load() != nil, a.gate.abandoned
	a.mu.Unlock()
	switch l := a.kind.loop; {
	case last && !abandoned:
		l.m.post(func() { l.advanceStop(a) })
	case last && a.kind.Deactivate != nil:
		go a.deactivate(Deactivation{Cause: a.stopCause(), ctx: a.context()})
	}
}

// closeGate makes the activation reject new and waiting requests. If no handler is running, it also
// cancels the activation's context. Only the first cause is kept.
func (a *Activation) closeGate(cause error) {
	a.mu.Lock()
	a.closeGateLocked(cause)
	idle := a.gate.first == nil
	a.mu.Unlock()
	if idle {
		a.cancel(*a.closed.Load())
	}
}

// closeGateIfIdle is like closeGate, but does nothing and returns false if there are requests.
func (a *Activation) closeGateIfIdle(cause error) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.gate.first != nil {
		return false
	}
	a.closeGateLocked(cause)
	return true
}

func (a *Activation) closeGateLocked(cause error) {
	if !a.closed.CompareAndSwap(nil, &cause) {
		return
	}
	if a.gate.stopping != nil {
		close(a.gate.stopping)
	}
	for a.gate.first != nil && a.gate.first.prev.turn != nil { // waiting requests are the newest
		r := a.gate.first.prev
		a.gate.remove(r)
		r.wake()
	}
}

// hasRequests reports whether a handler is running.
func (a *Activation) hasRequests() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.gate.first != nil
}

// cancelRequests cancels the contexts of the running handlers.
func (a *Activation) cancelRequests(cause error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.gate.first
	for range a.gate.count {
		r.cancel(cause)
		r = r.next
	}
}

// abandonRequests reports whether a handler is running. If so, the last one to return calls
// Kind.Deactivate instead of notifying the loop.
func (a *Activation) abandonRequests() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.gate.abandoned = a.gate.first != nil
	return a.gate.abandoned
}
