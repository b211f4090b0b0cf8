package gate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/lookupclient/internal/route"
)

// This file adds a request to its gate, waits for the request's first turn, and removes the request again.

// Admit returns nil once r may run. The caller must then call Finish.
func (r *Request) Admit() error {
	turn, err := r.enqueue()
	if err != nil {
		r.reportIfBusy(0, err)
		return r.delayIfStuck(err, 0)
	}
	if turn == nil {
		return nil
	}
	queuedAt := time.Now()
	if err := r.notifyQueued(); err != nil {
		r.Finish()
		return err
	}
	err = r.awaitTurn(turn)
	// Closing the gate also ends the wait, and so looks like a turn.
	if cause := r.stopCause(); cause != nil && !r.isSpared() {
		err = r.goneError(cause)
	}
	if err == nil {
		return nil
	}
	r.Finish()
	waited := time.Since(queuedAt)
	r.reportIfBusy(waited, err)
	return r.delayIfStuck(err, waited)
}

// AdmitFirst is like Admit for a gate that has had no request yet, and so never waits. r keeps its turn until it
// finishes.
func (r *Request) AdmitFirst() error {
	r.keepsTurn = true
	_, err := r.enqueue()
	return err
}

// enqueue adds r to its gate. If r has to wait, enqueue returns the channel to wait on.
func (r *Request) enqueue() (turn <-chan struct{}, err error) {
	g, config := r.gate, r.owner.Config()
	takesTurn := config.Serial && r.class.TakesTurns()
	var caller *Request
	if takesTurn {
		caller, _ = r.Parent.Value(callKey{g}).(*Request)
	}
	isCleanup := takesTurn && r.isCleanup()
	isCallback := g.Cause() != nil && r.isCallback()

	g.mu.Lock()
	defer g.mu.Unlock()
	cause := r.stopCause()
	if takesTurn && g.spares(r) {
		cause = r.owner.Scope().Cause()
	}
	switch {
	case cause != nil:
		if err := r.checkDuringStop(cause, isCallback); err != nil {
			return nil, err
		}
	case r.class == Delivery && g.isUnused:
		return nil, errIdleSender
	case !takesTurn:
	case g.calls.first == nil:
		g.turnBegan = now()
	case g.calls.first == caller || g.acting() == caller:
		return nil, fmt.Errorf("%w: %v: a handler of a serial kind called its own identity", ErrDeadlock, r.owner.Identity())
	case int(g.count) > config.MaxQueued && !isCleanup:
		return nil, fmt.Errorf("%w: %v: %d requests are waiting", ErrBusy, r.owner.Identity(), config.MaxQueued)
	default:
		r.turn = make(chan struct{})
	}
	g.isUnused = g.isUnused && !r.class.isUse()
	g.add(r)
	return r.turn, nil
}

// checkDuringStop returns why a stopping activation rejects r, or nil if r may run. The caller holds the mutex.
func (r *Request) checkDuringStop(cause error, isCallback bool) error {
	// A running handler may have called another identity, which now calls back. The stop waits for that handler, and
	// the handler waits for r. After ErrGone, the caller of r would wait for the next owner, who waits for the stop.
	stopWaitsForRequest := isCallback && r.gate.calls.first != nil && r.owner.Scope().Cause() == nil
	if !stopWaitsForRequest {
		return r.goneError(cause)
	}
	// So r runs if it safely can, and otherwise gets an error that its caller does not retry.
	if r.owner.Config().Serial || !r.class.TakesTurns() || r.owner.HasCrashed() {
		return fmt.Errorf("%w: %v: a call chain returned to it while it stops", ErrBusy, r.owner.Identity())
	}
	return nil
}

// isCallback reports whether a handler of the same activation is among the callers of r.
func (r *Request) isCallback() bool { return slices.Contains(route.Chain(r.Parent), r.owner.Epoch()) }

// isCleanup reports whether r comes from a subscriber that is still running after its stream has
// ended. Whether such a request runs must not depend on the load.
func (r *Request) isCleanup() bool {
	if r.class != Internal && r.class != JobWrite {
		return false
	}
	subscriber, ok := r.Parent.Value(subscriberKey{r.gate}).(*Request)
	return ok && !subscriber.IsClosed() && subscriber.Err() != nil
}

func (r *Request) isSpared() bool {
	r.gate.mu.Lock()
	defer r.gate.mu.Unlock()
	return r.gate.spares(r)
}

func (r *Request) goneError(cause error) error {
	return GoneError(r.owner.Config().Member, r.owner.Identity(), cause)
}

// notifyQueued tells the observer of r, if it has one, that r must wait. An error rejects r.
func (r *Request) notifyQueued() error {
	if r.observer == nil {
		return nil
	}
	return r.observer.Queued(r.gate.countCalls() - 2) // all but r and the running handler
}

// countCalls returns the number of requests that run, or wait for a turn or a stuck handler.
func (g *Gate) countCalls() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	calls := int(g.count)
	if g.stuck != nil {
		calls += g.stuck.count
	}
	return calls
}

// awaitTurn waits until turn is closed, or returns ErrBusy.
func (r *Request) awaitTurn(turn <-chan struct{}) error {
	config, id := r.owner.Config(), r.owner.Identity()
	timeout := time.NewTimer(config.QueueTimeout)
	defer timeout.Stop()
	canceled := r.Done()
	var deadlocked <-chan struct{}
	if callers := route.Turns(r.Parent); len(callers) > 0 {
		var stop func()
		deadlocked, stop = config.WatchDeadlock(callers, r.turnAhead)
		defer stop()
	}
	for {
		select {
		case <-turn:
			return nil
		case <-deadlocked:
			return fmt.Errorf("%w: %v", ErrDeadlock, id)
		case <-canceled:
			if !r.isCleanup() {
				return fmt.Errorf("%w: %v: %w", ErrBusy, id, context.Cause(r))
			}
			canceled = nil
		case <-timeout.C:
			return fmt.Errorf("%w: %v: the request waited for %v", ErrBusy, id, config.QueueTimeout)
		}
	}
}

// turnAhead returns the ID of the turn behind which r is queued. It returns zero if that turn has
// made no call, or r no longer waits.
func (r *Request) turnAhead() uint64 {
	r.gate.mu.Lock()
	defer r.gate.mu.Unlock()
	if r.turn == nil || r.hasFinished() {
		return 0
	}
	return r.gate.acting().turnID.Load()
}

// Finish removes r from its gate, and passes on its turn.
func (r *Request) Finish() {
	if r.class.isUse() {
		r.owner.OnUse() // first, so that the activation never looks idle with an old time
	}
	g := r.gate
	g.mu.Lock()
	if r.hasFinished() { // Close has rejected it
		g.mu.Unlock()
		return
	}
	g.remove(r)
	r.wake() // a goroutine of the handler may still be waiting in Turn.Share
	g.wakeFirst()
	isLast, isAbandoned := g.isEmpty() && g.Cause() != nil, g.isAbandoned
	if isLast {
		g.freeStuckQueue()
	}
	hasBecomeIdle := g.isUnused && g.isEmpty()
	if hasBecomeIdle {
		g.isUnused = false
	}
	g.mu.Unlock()

	if isLast {
		r.owner.OnEmpty(isAbandoned)
	} else if hasBecomeIdle {
		r.owner.OnUnused()
	}
}

// RecordUse restarts the idle time, even if that time has already passed. A delivery calls it once it has succeeded.
func (r *Request) RecordUse() {
	r.owner.OnUse()
	r.gate.mu.Lock()
	defer r.gate.mu.Unlock()
	r.gate.isUnused = false
}

// LongTurn separates a slow or stuck handler from the many short turns of a hot identity. It is also
// the wait after which a caller that disconnects counts as having timed out.
const LongTurn = time.Second

// QueueStatus describes the queue of a serial activation.
type QueueStatus struct {
	TurnAge time.Duration // of the running turn
	Waiting int
}

func (g *Gate) queueStatus() QueueStatus {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.calls.first == nil {
		return QueueStatus{}
	}
	return QueueStatus{TurnAge: now() - g.turnBegan, Waiting: int(g.count) - 1}
}

// reportIfBusy reports a request that has got no turn, if the queue is the reason. r must have left the queue.
func (r *Request) reportIfBusy(waited time.Duration, err error) {
	if !errors.Is(err, ErrBusy) || errors.Is(err, ErrDeadlock) || r.stopCause() != nil {
		return
	}
	queue := r.gate.queueStatus()
	callerLeftEarly := r.Err() == context.Canceled && max(waited, queue.TurnAge) < LongTurn
	if !callerLeftEarly {
		r.owner.ReportBusy(queue, err)
	}
}
