package gate

import (
	"errors"
	"fmt"
	"time"

	"github.com/berth/berth/lookupclient/internal/route"
)

// This file limits the requests for an activation whose handler has timed out, and has not returned. That
// stop can take Config.StopTimeout and a lease. Requests that got ErrGone meanwhile would retry in any
// number, so they wait here, within Config.MaxQueued.
//
// That applies only to a serial kind. Any other has served its requests beside the stuck handler, at any
// rate, and a limit would fail requests whose retries succeed.

// stuckQueue counts those requests. The gate's mutex guards it.
type stuckQueue struct {
	count int
	freed chan struct{} // closed when the stop no longer waits for a handler
}

// freeStuckQueue ends the waits. The caller holds the mutex.
func (g *Gate) freeStuckQueue() {
	if g.stuck != nil {
		close(g.stuck.freed)
		g.stuck = nil
	}
}

// delayIfStuck returns the rejection of r once a retry can succeed, or ErrBusy if too many requests wait
// for that. waited is how long r has waited for a turn.
func (r *Request) delayIfStuck(rejection error, waited time.Duration) error {
	isStuck := errors.Is(rejection, ErrGone) && errors.Is(rejection, ErrHandlerTimeout)
	if !isStuck || !r.owner.Config().Serial || r.class != Call {
		return rejection
	}
	if r.isCallback() { // the stop waits for its caller
		return rejection
	}
	queue, err := r.joinStuckQueue()
	if err != nil {
		return err
	}
	if queue == nil {
		return rejection
	}
	if err := r.notifyQueued(); err != nil {
		rejection = err
	} else {
		select {
		case <-queue.freed:
		case <-r.Done():
		case <-time.After(route.HoldTime(r.Parent, r.senderWait, waited)):
		}
	}
	r.gate.mu.Lock()
	defer r.gate.mu.Unlock()
	queue.count--
	return rejection
}

// joinStuckQueue returns nil if the stop waits for no handler.
func (r *Request) joinStuckQueue() (*stuckQueue, error) {
	g, limit := r.gate, r.owner.Config().MaxQueued
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isEmpty() || g.isAbandoned {
		return nil, nil
	}
	if g.stuck == nil {
		g.stuck = &stuckQueue{freed: make(chan struct{})}
	}
	if g.stuck.count >= limit {
		return nil, fmt.Errorf("%w: %v: %d requests are waiting for a stuck handler", ErrBusy, r.owner.Identity(), limit)
	}
	g.stuck.count++
	return g.stuck, nil
}
