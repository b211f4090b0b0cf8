package lookupclient

import (
	"context"
	"errors"
)

// This file runs the attempts of jobs and messages inside their activation, in a Go service and behind the agent.
//
// A stored message cannot be canceled. So it must never hold for good what its own delivery needs:
//
//   - Room for its receiver. A delivery that fails is no use of its sender, which becomes idle and gives up its
//     share of the member's capacity. The alarm wakes the sender again, and leaves room when it does.
//   - An alarm for its receiver's reply. The leader keeps a reserve of alarms for work that is already stored.

// requestPurpose distinguishes the requests that the runner of jobs makes from those of the application.
type requestPurpose uint8

const (
	purposeApplication requestPurpose = iota
	purposeJob                        // a subscriber that runs a job, or a turn in which the runner writes
	purposeDelivery                   // a subscriber that delivers messages; it counts as use only once it has succeeded
)

// errIdleSender is why a delivery does not start. Deliveries that overlap could otherwise keep their sender active.
var errIdleSender = errors.New("the sender is idle, and stops after its running deliveries")

// HoldForAttempt implements [jobs.Key.Hold]. It runs an attempt as a subscriber. A subscriber takes no turn, has no
// HandlerTimeout, and keeps the activation from being idle only while it runs.
func (p privateActivation) HoldForAttempt(ctx context.Context, isDelivery bool, work func(ctx context.Context) error) error {
	a := p.a
	if err := a.awaitConfirmation(ctx); err != nil {
		return err
	}
	r := newRequest(context.WithValue(ctx, jobKey{a}, true), a, modeSubscriber)
	r.purpose = purposeJob
	if isDelivery {
		r.purpose = purposeDelivery
	}
	return a.serve(r, func(ctx context.Context, _ *Activation) error {
		if !isDelivery {
			defer p.BeginStoredWork()()
		}
		err := work(ctx)
		if isDelivery && err == nil {
			a.recordUse()
		}
		return err
	})
}

// recordUse restarts the idle time of an activation, even if that time has already passed.
func (a *Activation) recordUse() {
	a.kind.recent.touch(a)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.gate.unused = false
}

// BeginStoredWork records that the activation is applying a message or running a job, until end is called.
// Meanwhile, its alarm may use the leader's reserve.
func (p privateActivation) BeginStoredWork() (end func()) {
	p.a.storedWork.Add(1)
	return func() { p.a.storedWork.Add(-1) }
}
