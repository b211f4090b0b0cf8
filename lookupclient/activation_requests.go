package lookupclient

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient/internal/lazyctx"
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
	wakes    uint32        // counts the calls of Activation.WakeBy
	stopping chan struct{} // nil until Activation.Stopping is called
	stuck    *stuckQueue   // nil unless requests wait for a handler that has timed out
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
	if err != nil {
		a.warnIfBusy(r, 0, err)
		return a.delayIfStuck(r, err, 0)
	}
	if turn == nil {
		return nil
	}
	queuedAt := time.Now()
	r.notifyQueued()
	err = a.awaitTurn(r, turn)
	if cause := a.stopCause(); cause != nil {
		err = goneError(a.host().name, a.Identity, cause)
	}
	if err == nil {
		return nil
	}
	a.finish(r)
	waited := time.Since(queuedAt)
	a.warnIfBusy(r, waited, err)
	return a.delayIfStuck(r, err, waited)
}

func (r *request) notifyQueued() {
	if o, ok := r.Parent.(routing.Observer); ok {
		o.Queued()
	}
}

// awaitTurn waits until turn is closed, or returns ErrBusy.
func (a *Activation) awaitTurn(r *request, turn <-chan struct{}) error {
	timeout := time.NewTimer(a.kind.QueueTimeout)
	defer timeout.Stop()
	canceled := r.Done()
	var deadlocked <-chan struct{}
	if callers := routing.Turns(r.Parent); len(callers) > 0 {
		var stop func()
		deadlocked, stop = a.host().deadlocks.Watch(callers, func() uint64 { return a.turnAhead(r) })
		defer stop()
	}
	for {
		select {
		case <-turn:
			return nil
		case <-deadlocked:
			return fmt.Errorf("%w: %v", ErrDeadlock, a.Identity)
		case <-canceled:
			if !r.isCleanup() {
				return fmt.Errorf("%w: %v: %w", ErrBusy, a.Identity, context.Cause(r))
			}
			canceled = nil
		case <-timeout.C:
			return fmt.Errorf("%w: %v: the request waited for %v", ErrBusy, a.Identity, a.kind.QueueTimeout)
		}
	}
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

// isCleanup reports whether r comes from a subscriber that is still running after its stream has
// ended. Whether such a request runs must not depend on the load.
func (r *request) isCleanup() bool {
	if r.mode != modeInternal {
		return false
	}
	subscriber, ok := r.Parent.Value(subscriberKey{r.activation}).(*request)
	return ok && !subscriber.IsClosed() && subscriber.Err() != nil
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
	switch cause := a.stopCause(); {
	case cause != nil && (!callback || a.gate.calls.first == nil || a.scope.Cause() != nil):
		return nil, goneError(a.host().name, a.Identity, cause)
	case cause != nil:
		// The stop waits for a handler that waits for r, so r must not wait for the next owner.
		if a.kind.Serial || r.mode == modeSubscriber || isCrash(cause) {
			return nil, fmt.Errorf("%w: %v: a call chain returned to it while it stops", ErrBusy, a.Identity)
		}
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
	for _, r := range slices.Collect(a.gate.calls.all) {
		// A handler that has yielded its turn has started, so it must not be rejected and retried.
		if r.turn != nil && !r.hasYielded {
			a.gate.remove(r)
			r.wake()
		}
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
	a.gate.freeStuckQueue()
	for r := range a.gate.calls.all {
		// Contexts are read without the mutex, because they may belong to the application.
		go func() { routing.SlotOf(r.Parent).Release() }()
	}
	return a.gate.abandoned
}

// requestMode is the method through which a request came.
type requestMode uint8

const (
	modeCall       requestMode = iota // Member.Do
	modeSubscriber                    // Member.Subscribe
	modeInternal                      // Activation.Do
)

// request is one run of a handler. It is also the handler's context, and a [routing.Canceler].
type request struct {
	lazyctx.Context
	activation *Activation
	mode       requestMode
	turnID     atomic.Uint64 // zero until the handler makes a call
	timeout    *handlerTimer // set before the handler starts; nil without Kind.HandlerTimeout

	prev, next *request // nil outside a list
	yieldState
	turn      chan struct{} // non-nil while the request waits; closed when it may run or is rejected
	turnBegan time.Time     // of its latest turn
}

func newRequest(ctx context.Context, a *Activation, mode requestMode) *request {
	r := &request{activation: a, mode: mode}
	r.Parent, r.Source = ctx, r
	return r
}

// Derive implements [lazyctx.Source].
func (r *request) Derive(parent context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	// The member's loop could be held up, so it must not be the one to report a lost lease.
	lease := r.activation.scope.Lease.Context()
	stopWatch := context.AfterFunc(lease, func() { cancel(context.Cause(lease)) })
	return ctx, func(cause error) {
		stopWatch()
		cancel(cause)
	}
}

// Err reads the clock, like the Err method of an activation's context.
func (r *request) Err() error {
	if inc := r.activation.scope.Lease; inc.EndIfExpired() {
		r.Cancel(context.Cause(inc.Context()))
	}
	return r.Current(false).Err()
}

// requestKey is the context key for the innermost request to an activation that takes a turn.
type requestKey struct{ activation *Activation }

// subscriberKey is the context key for the innermost subscriber of an activation.
type subscriberKey struct{ activation *Activation }

// Value implements [context.Context].
func (r *request) Value(key any) any {
	switch {
	case r.mode == modeSubscriber && key == subscriberKey{r.activation}:
		return r
	case r.mode == modeSubscriber: // it holds no turn, and a stop cancels it
	case key == requestKey{r.activation}:
		return r
	case key == routing.ChainKey{} && !r.IsClosed():
		return append(slices.Clip(routing.Chain(r.Parent)), r.activation.Epoch)
	case key == routing.TurnsKey{} && r.IsClosed():
		return nil
	case key == routing.TurnsKey{} && !r.activation.kind.Serial:
		return routing.Turns(r.Parent)
	case key == routing.TurnsKey{}:
		r.turnID.CompareAndSwap(0, rand.Uint64()|1)
		return append(slices.Clip(r.waitingTurns()), r.turnID.Load())
	}
	return r.Context.Value(key)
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

// requestList is a circular list of requests.
type requestList struct {
	first *request // the oldest, or nil
}

func (l *requestList) add(r *request) {
	if l.first == nil {
		l.first, r.prev, r.next = r, r, r
		return
	}
	r.prev, r.next = l.first.prev, l.first
	r.prev.next, r.next.prev = r, r
}

func (l *requestList) remove(r *request) {
	r.prev.next, r.next.prev = r.next, r.prev
	if r.next == r {
		l.first = nil
	} else if l.first == r {
		l.first = r.next
	}
	r.prev, r.next = nil, nil
}

// moveBehind makes r follow ahead, which is another request of the list.
func (l *requestList) moveBehind(r, ahead *request) {
	l.remove(r)
	r.prev, r.next = ahead, ahead.next
	r.prev.next, r.next.prev = r, r
}

// all yields the requests, oldest first.
func (l requestList) all(yield func(*request) bool) {
	for r := l.first; r != nil && yield(r) && r.next != l.first; {
		r = r.next
	}
}
