package lookupclient

import (
	"errors"
	"fmt"
	"sync"
	"time"
)

// This file enforces Kind.HandlerTimeout.

// ErrHandlerTimeout indicates that a handler or [Kind.Alarm] ran past [Kind.HandlerTimeout]. It is
// the cause of that handler's context, and of the activation's stop.
var ErrHandlerTimeout = errors.New("a handler did not return in time")

// handlerTimer stops an activation if a request's code runs for too long. A nil timer does nothing.
type handlerTimer struct {
	request *request
	timer   *time.Timer

	mu       sync.Mutex
	deadline time.Time
	pausedAt time.Time // zero while it counts
	stopped  bool
}

// startHandlerTimer returns a running timer, or nil if r has no limit. The caller must stop it.
func startHandlerTimer(r *request) *handlerTimer {
	limit := r.activation.kind.HandlerTimeout
	if limit == 0 || r.mode == modeSubscriber {
		return nil
	}
	t := &handlerTimer{request: r, deadline: time.Now().Add(limit)}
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
	if isNewTurn {
		left = t.request.activation.kind.HandlerTimeout
	}
	t.pausedAt = time.Time{}
	t.deadline = time.Now().Add(left)
	t.timer.Reset(left)
}

func (t *handlerTimer) fire() {
	if err := t.crashIfDue(); err != nil {
		a := t.request.activation
		a.host().warnings.callbackFailed("handler timed out", a.Identity, err)
	}
}

// crashIfDue returns the cause with which it has stopped the activation, or nil. It holds the mutex
// throughout, so a handler that is just returning cannot pass on its turn before the gate is closed.
func (t *handlerTimer) crashIfDue() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	isCounting := !t.stopped && t.pausedAt.IsZero()
	if !isCounting || time.Now().Before(t.deadline) {
		return nil
	}
	t.stopped = true
	a := t.request.activation
	cause := fmt.Errorf("%w: Kind.HandlerTimeout is %v", ErrHandlerTimeout, a.kind.HandlerTimeout)
	a.stopAsCrash(cause)
	t.request.Cancel(cause)
	return cause
}
