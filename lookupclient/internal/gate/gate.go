package gate

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient/internal/route"
)

// Gate holds the requests of one activation. The zero Gate is open and empty. It is safe for concurrent use.
type Gate struct {
	cause atomic.Pointer[error] // why it is closed; nil while it is open
	// nestedBatch is the call from a serial identity that is inside Turn.Share, or nil. There is at most one,
	// because no request starts before that call has returned.
	nestedBatch atomic.Pointer[Request]
	// hasRunBesideTurns indicates that the gate has had a job, a delivery or a parked request.
	hasRunBesideTurns atomic.Bool

	mu sync.Mutex // guards the fields below, and the turnState of each request
	// isAbandoned indicates that the member has stopped waiting for the requests.
	isAbandoned bool
	// isUnused indicates that only requests that are no use keep the activation from being passivated.
	isUnused bool
	// sparesJobs indicates that the running jobs continue, and may take turns, although the gate is closed.
	sparesJobs bool
	count      int32  // of calls
	wakes      uint32 // counts the calls of RecordWake
	// calls take turns: for a serial kind, only the first one runs. subscribers take none.
	calls, subscribers requestList
	turnBegan          time.Duration // of the first call, by the function now
	closing            chan struct{} // nil until Closing is called
	stuck              *stuckQueue   // nil unless requests wait for a handler that has timed out
}

func (g *Gate) isEmpty() bool { return g.calls.first == nil && g.subscribers.first == nil }

// all yields the calls, and then the subscribers. The caller holds the mutex.
func (g *Gate) all(yield func(*Request) bool) {
	for _, list := range []requestList{g.calls, g.subscribers} {
		for r := range list.all {
			if !yield(r) {
				return
			}
		}
	}
}

func (g *Gate) add(r *Request) {
	if r.isSubscriber() {
		g.subscribers.add(r)
		return
	}
	g.count++
	g.calls.add(r)
}

func (g *Gate) remove(r *Request) {
	if r.isSubscriber() {
		g.subscribers.remove(r)
		return
	}
	g.count--
	g.calls.remove(r)
}

// HasRequests reports whether a handler is running.
func (g *Gate) HasRequests() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.isEmpty()
}

// HasSubscribers reports whether a handler is running outside the turns.
func (g *Gate) HasSubscribers() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.subscribers.first != nil
}

// HasQueue reports whether a request is waiting for its turn. The kind must be serial.
func (g *Gate) HasQueue() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.count > 1
}

// Cause returns why the gate is closed, or nil if it is open.
func (g *Gate) Cause() error {
	if cause := g.cause.Load(); cause != nil {
		return *cause
	}
	return nil
}

// ReplaceCause changes the cause of a gate that is already closed.
func (g *Gate) ReplaceCause(cause error) { g.cause.Store(&cause) }

// Closing returns a channel that is closed together with the gate.
func (g *Gate) Closing() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closing == nil {
		g.closing = make(chan struct{})
		if g.Cause() != nil {
			close(g.closing)
		}
	}
	return g.closing
}

// Close makes the gate reject new and queued requests, and cancels its subscribers. Only the first cause is kept.
// Close reports whether the gate is empty. If it is not, [Owner.OnEmpty] follows.
func (g *Gate) Close(cause error) (isEmpty bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closeLocked(cause)
	return g.isEmpty()
}

// CloseIfIdle closes the gate if it is empty, unless isSpared returns true. No handler runs during that function.
//
// isInUse reports whether the idle time should restart. If both results are false, the gate has only requests that
// are no use, and [Owner.OnUnused] follows once those have finished.
func (g *Gate) CloseIfIdle(cause error, isSpared func() bool) (isClosed, isInUse bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.isEmpty() {
		g.isUnused = !g.hasUse()
		return false, !g.isUnused
	}
	if isSpared() {
		return false, true
	}
	g.closeLocked(cause)
	return true, false
}

func (g *Gate) hasUse() bool {
	for r := range g.all {
		if r.class.isUse() {
			return true
		}
	}
	return false
}

func (g *Gate) closeLocked(cause error) {
	if !g.cause.CompareAndSwap(nil, &cause) {
		return
	}
	if g.closing != nil {
		close(g.closing)
	}
	g.endQueuedAndSubscribers(cause)
}

// endQueuedAndSubscribers rejects the requests that have not started, and cancels the subscribers.
func (g *Gate) endQueuedAndSubscribers(cause error) {
	g.rejectQueued()
	for r := range g.subscribers.all {
		if !g.spares(r) {
			r.Cancel(cause)
		}
	}
}

func (g *Gate) rejectQueued() {
	for _, r := range slices.Collect(g.calls.all) {
		// A handler that has yielded its turn waits too. But it has started, so it must not be rejected and retried.
		if r.turn != nil && !r.hasYielded && !g.spares(r) {
			g.remove(r)
			r.wake()
		}
	}
}

// SpareJobs lets the running jobs continue, and take turns for their writes, after the gate has closed. It reports
// false if the gate is already closed, in which case the jobs are canceled.
func (g *Gate) SpareJobs() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.Cause() != nil {
		return false
	}
	g.sparesJobs = true
	return true
}

// AbortJobs cancels the jobs that SpareJobs has spared. It does nothing without that call.
func (g *Gate) AbortJobs(cause error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.sparesJobs {
		g.sparesJobs = false
		g.endQueuedAndSubscribers(cause)
	}
}

// spares reports whether a request may continue although the gate is closed. The caller holds the mutex.
func (g *Gate) spares(r *Request) bool { return g.sparesJobs && r.class.belongsToJob() }

// CancelRequests cancels the contexts of the running handlers, and notifies their observers.
func (g *Gate) CancelRequests(cause error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for r := range g.all {
		r.Cancel(cause)
		if r.observer != nil {
			r.observer.Revoked()
		}
	}
}

// CutTransfers ends the reads and writes of the running requests, and reports whether any may have one.
func (g *Gate) CutTransfers() (hasCut bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for r := range g.all {
		if r.transfer != nil {
			go r.transfer.Cut()
			hasCut = true
		}
	}
	return hasCut
}

// Abandon records that the member no longer waits for the handlers, and reports whether one is running.
func (g *Gate) Abandon() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.isAbandoned = !g.isEmpty()
	g.freeStuckQueue()
	for r := range g.calls.all {
		// These handlers may never return, so they give up their share of the process's limit on requests now.
		go func() { route.SlotOf(r.Parent).Release() }()
	}
	return g.isAbandoned
}
