package gate

import (
	"fmt"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient/internal/route"
)

// This file enforces Config.HandlerTimeout.

// timeoutStage is how far a request is past its timeout. Stuck code crashes its activation immediately.
// A request that depends on its client first ends alone, with the time that a stop would give it.
type timeoutStage uint8

const (
	stageInTime   timeoutStage = iota
	stageCanceled              // its context is canceled, but its transfer may finish within Config.StopTimeout
	stageCut                   // it no longer waits for its client, and has Config.StopTimeout to return
)

// ReturnTimeMin covers a router's own delay in ending a write, if Config.StopTimeout is shorter.
const ReturnTimeMin = time.Second

// handlerTimer stops an activation if a request's code runs for too long. A nil timer does nothing.
type handlerTimer struct {
	request  *Request
	transfer Transfer // nil if the code waits for no client
	timer    *time.Timer

	mu       sync.Mutex
	deadline time.Time
	pausedAt time.Time // zero while it counts
	stopped  bool
	stage    timeoutStage
	cutAt    time.Time // when stageCanceled ends at the latest
}

// StartTimeout starts the timeout of the handler of r, if it has one. The caller must call StopTimeout.
func (r *Request) StartTimeout() { r.timeout = startHandlerTimer(r, r.transfer) }

// StopTimeout ends the timeout for good.
func (r *Request) StopTimeout() { r.timeout.stop() }

// startHandlerTimer returns a running timer, or nil if r has no limit. transfer may be nil.
func startHandlerTimer(r *Request, transfer Transfer) *handlerTimer {
	limit := r.limit
	if limit == 0 {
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
	owner := t.request.owner
	cause := fmt.Errorf("%w: Kind.HandlerTimeout is %v", ErrHandlerTimeout, owner.Config().HandlerTimeout)
	if warning := t.advance(cause); warning != "" {
		owner.ReportTimeout(warning, cause)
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
	config := t.request.owner.Config()
	returnTime := max(config.StopTimeout, ReturnTimeMin)
	waitsForClient := t.stage == stageInTime && t.transfer != nil && t.transfer.WaitsForClient(config.HandlerTimeout)
	switch {
	case waitsForClient && config.HasDefaultHandlerTimeout && !t.delaysOthers():
		t.schedule(route.StreamGrace) // the program has not asked for its streams to end
	case waitsForClient:
		t.stage, t.cutAt = stageCanceled, time.Now().Add(config.StopTimeout)
		t.request.Cancel(cause)
		t.schedule(route.StreamGrace)
		return "a stream or a slow client's request timed out"
	case t.stage == stageCanceled && time.Now().Before(t.cutAt) && t.transfer.MayFinish():
		t.schedule(route.StreamGrace)
	case t.stage == stageCanceled && t.transfer.IsSteady(returnTime) && !t.delaysOthers():
		t.schedule(route.StreamGrace) // a cut would help no other request, and a stop has its own timeout
	case t.stage == stageCanceled:
		t.stage = stageCut
		go t.transfer.Cut()
		t.schedule(returnTime)
	default:
		t.stopped = true
		t.request.owner.OnStuck(cause)
		t.request.Cancel(cause)
		return "handler timed out"
	}
	return ""
}

// delaysOthers reports whether another request waits for the turn.
func (t *handlerTimer) delaysOthers() bool {
	return t.request.owner.Config().Serial && t.request.gate.HasQueue()
}
