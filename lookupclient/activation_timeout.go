package lookupclient

import (
	"errors"
	"fmt"
	"sync"
	"time"

	routing "github.com/berth/berth/lookupclient/internal/route"
)

// This file enforces Kind.HandlerTimeout.

// ErrHandlerTimeout indicates that a handler or [Kind.Alarm] ran past [Kind.HandlerTimeout]. It is
// the cause of that handler's context, and of the activation's stop, if there is one.
var ErrHandlerTimeout = errors.New("a handler did not return in time")

// timeoutStage is how far a request is past its timeout. Stuck code crashes its activation immediately.
// A request that depends on its client first ends alone, with the time that a stop would give it.
type timeoutStage uint8

const (
	stageInTime   timeoutStage = iota
	stageCanceled              // its context is canceled, but its transfer may finish within Kind.StopTimeout
	stageCut                   // it no longer waits for its client, and has Kind.StopTimeout to return
)

// returnTimeMin covers a router's own delay in ending a write, if Kind.StopTimeout is shorter.
const returnTimeMin = time.Second

// handlerTimer stops an activation if a request's code runs for too long. A nil timer does nothing.
type handlerTimer struct {
	request  *request
	transfer routing.Transfer // nil if the code waits for no client
	timer    *time.Timer

	mu       sync.Mutex
	deadline time.Time
	pausedAt time.Time // zero while it counts
	stopped  bool
	stage    timeoutStage
	cutAt    time.Time // when stageCanceled ends at the latest
}

// startHandlerTimer returns a running timer, or nil if r has no limit. The caller must stop it.
func startHandlerTimer(r *request) *handlerTimer { return startTransferTimer(r, nil) }

// startTransferTimer is like startHandlerTimer, for code that may wait for a client. transfer may be nil.
func startTransferTimer(r *request, transfer routing.Transfer) *handlerTimer {
	limit := r.limit
	if limit == 0 || r.mode == modeSubscriber {
		return nil
	}
	t := &handlerTimer{request: r, transfer: transfer, deadline: time.Now().Add(limit)}
	t.mu.Lock() // fire uses the timer
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(limit, t.fire)
	return t
}

// stop ends the timer for good.
func (t *handlerTimer) stop() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
	t.timer.Stop()
}

// pause keeps the time until resume from counting.
func (t *handlerTimer) pause() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pausedAt = time.Now()
	t.timer.Stop()
}

// resume continues with the time that was left, or with the whole limit in a new turn.
func (t *handlerTimer) resume(isNewTurn bool) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped || t.pausedAt.IsZero() {
		return
	}
	left := t.deadline.Sub(t.pausedAt)
	if isNewTurn && t.stage == stageInTime {
		left = t.request.limit
	}
	t.pausedAt = time.Time{}
	t.schedule(left)
}

func (t *handlerTimer) schedule(wait time.Duration) {
	t.deadline = time.Now().Add(wait)
	t.timer.Reset(wait)
}

func (t *handlerTimer) fire() {
	a := t.request.activation
	cause := fmt.Errorf("%w: Kind.HandlerTimeout is %v", ErrHandlerTimeout, a.kind.HandlerTimeout)
	if warning := t.advance(cause); warning != "" {
		a.host().warnings.callbackFailed(warning, a.Identity, cause)
	}
}

// advance takes the step that is due, and returns what to log, if anything. It holds the mutex
// throughout, so a handler that is just returning cannot pass on its turn before the gate is closed.
func (t *handlerTimer) advance(cause error) (warning string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	isCounting := !t.stopped && t.pausedAt.IsZero()
	if !isCounting || time.Now().Before(t.deadline) {
		return ""
	}
	a := t.request.activation
	returnTime := max(a.kind.StopTimeout, returnTimeMin)
	waitsForClient := t.stage == stageInTime && t.transfer != nil && t.transfer.WaitsForClient(a.kind.HandlerTimeout)
	switch {
	case waitsForClient && a.kind.hasDefaultHandlerTimeout && !a.hasQueuedRequests():
		t.schedule(routing.StreamGrace) // the program has not asked for its streams to end
	case waitsForClient:
		t.stage, t.cutAt = stageCanceled, time.Now().Add(a.kind.StopTimeout)
		t.request.Cancel(cause)
		t.schedule(routing.StreamGrace)
		return "a stream or a slow client's request timed out"
	case t.stage == stageCanceled && time.Now().Before(t.cutAt) && t.transfer.MayFinish():
		t.schedule(routing.StreamGrace)
	case t.stage == stageCanceled && t.transfer.IsSteady(returnTime) && !a.hasQueuedRequests():
		t.schedule(routing.StreamGrace) // a cut would help no other request, and a stop has its own timeout
	case t.stage == stageCanceled:
		t.stage = stageCut
		go t.transfer.Cut()
		t.schedule(returnTime)
	default:
		t.stopped = true
		a.stopAsCrash(cause)
		t.request.Cancel(cause)
		return "handler timed out"
	}
	return ""
}
