package lookupclient

import (
	"context"
	"errors"
	"time"

	"github.com/berth/berth/lookupclient/internal/reports"
)

type activationState uint8

const (
	stateStarting     activationState = iota // Kind.Activate is running, or has failed
	stateConfirming                          // Kind.Activate has succeeded; waiting for the cluster
	stateActive                              // confirmed by the cluster
	stateStopping                            // waiting for the handlers, and then for Kind.Run
	stateDeactivating                        // Kind.Deactivate is queued or running
	stateStopped
)

// onActivateReturned handles the result of Kind.Activate.
func (t *activationTable) onActivateReturned(a *Activation, err error) {
	if err == nil {
		a.state = stateConfirming
		err = a.stopCause()
	}
	if !t.isCurrent(a) {
		t.discard(a, ErrNotOwner)
		return
	}
	if err == nil {
		a.ready.Store(true)
		t.reports.Add(keyOf(a), reports.Ready, "")
		return
	}
	cause := a.stopCause()
	a.closeGate(ErrNotOwner)
	a.endSpan(err)
	switch {
	case t.deferred[a.Identity] != nil: // the cluster has already abandoned this epoch
	case errors.Is(cause, ErrStopRequested) && !errors.Is(cause, ErrStopped):
		t.reports.Add(keyOf(a), reports.Released, "")
	case errors.Is(cause, ErrLeaving): // Activate was interrupted, so its error is not a failure
		t.reject(keyOf(a), ErrLeaving)
	default:
		t.notifyWaiters(a.Identity, activationResult{err: err})
		a.kind.metrics.failed()
		t.reports.Add(keyOf(a), reports.Failed, err.Error())
	}
	t.discard(a, ErrNotOwner)
}

// onConfirmed makes a confirmed activation active, and starts its Kind.Run.
func (t *activationTable) onConfirmed(a *Activation) {
	a.endSpan(nil)
	a.state, a.activeSince = stateActive, t.m.config.Now()
	if t.leaving {
		a.closeGate(ErrLeaving)
	}
	a.kind.recent.add(a)
	a.kind.metrics.confirmed(a)
	a.confirm()
	t.held++
	cause := a.stopCause()
	if a.kind.Run != nil {
		a.running = true
		t.m.goCallback(a.callRun, func() {
			a.closeGate(ErrStopped)
			t.m.post(func() { t.onRunReturned(a) })
		})
	}
	if cause != nil { // waiters are notified after the release
		a.closeGate(cause)
		t.beginStop(a)
		return
	}
	t.notifyWaiters(a.Identity, activationResult{activation: a})
	t.passivate(a.kind)
}

// stopWait is the wait of a stopping activation for its handlers, or for Kind.Deactivate.
type stopWait struct {
	deadline time.Time // when Kind.StopTimeout expires
	timedOut bool
	// leaseEnd is the latest expiry that Activation.LeaseLeft has promised, by the member's clock.
	// It is set when the wait times out.
	leaseEnd time.Duration
	cancel   context.CancelCauseFunc // cancels the context of Deactivate; nil for handlers
}

// stopActivation begins to stop an activation, without waiting for a slot as scheduleStop does.
func (t *activationTable) stopActivation(a *Activation, cause error) {
	a.stopRequested = true
	a.closeGate(cause)
	a.cancelQueued()
	if a.state == stateActive {
		t.beginStop(a)
	}
	// A starting activation ends when Activate returns. A confirming one ends when the outcome
	// arrives; if that accepts it, it becomes active and stops immediately.
}

// beginStop takes the first steps for an activation whose gate is closed.
func (t *activationTable) beginStop(a *Activation) {
	a.state = stateStopping
	a.kind.recent.remove(a)
	a.kind.reserveSlot(a)
	if a.hasRequests() {
		t.stopWaits[a] = &stopWait{deadline: time.Now().Add(a.kind.StopTimeout)}
	}
	t.advanceStop(a)
}

// advanceStop takes the next step, if the previous ones have finished.
func (t *activationTable) advanceStop(a *Activation) {
	if a.state != stateStopping || a.hasRequests() {
		return
	}
	delete(t.stopWaits, a)
	a.scope.Cancel(*a.closed.Load())
	switch {
	case a.running:
	case a.kind.Deactivate != nil:
		a.state = stateDeactivating
		delete(a.kind.stops.reserved, a)
		a.kind.stops.ready = append(a.kind.stops.ready, a)
		t.startDeactivations(a.kind)
	default:
		t.onStopped(a)
	}
}

// onRunReturned stops an activation whose Kind.Run has returned, or continues its stop.
func (t *activationTable) onRunReturned(a *Activation) {
	a.running = false
	if a.state == stateActive {
		t.beginStop(a)
		return
	}
	t.advanceStop(a)
}

// startDeactivations calls Kind.Deactivate for queued activations. The limit keeps a member that
// leaves from sending all its state to a database at the same moment, and timing out.
func (t *activationTable) startDeactivations(k *hostedKind) {
	for q := &k.stops; len(q.ready) > 0 && q.running < k.MaxActivating; {
		a := q.ready[0]
		q.ready[0], q.ready = nil, q.ready[1:]
		q.running++
		ctx, cancel := context.WithCancelCause(a.scope.Lease.Context())
		if t.isCurrent(a) && !a.superseded {
			a.deactivating.Store(true)
			a.owner.Store(true) // a handler's timeout may have cleared it
		} else {
			cancel(*a.closed.Load())
		}
		t.stopWaits[a] = &stopWait{deadline: time.Now().Add(k.StopTimeout), cancel: cancel}
		go func() { // not one of the member's tasks, because Close does not wait for it for ever
			defer t.m.post(func() { t.onDeactivated(a) })
			a.deactivate(a.scope.Lease.WithClock(ctx))
		}()
	}
}

// onDeactivated releases an activation whose Kind.Deactivate has returned or is abandoned.
func (t *activationTable) onDeactivated(a *Activation) {
	if a.state != stateDeactivating {
		return // it was abandoned earlier
	}
	t.stopWaits[a].cancel(nil)
	a.kind.stops.running--
	t.onStopped(a)
	t.startDeactivations(a.kind)
	t.passivate(a.kind)
}

// usefulRun is how long an activation must run for that alone to count as useful work.
const usefulRun = 10 * time.Second

// onStopped releases an activation. It runs only after the activation has completely stopped.
func (t *activationTable) onStopped(a *Activation) {
	a.state = stateStopped
	a.kind.metrics.stopped(a)
	a.owner.Store(false)
	delete(t.stopWaits, a)
	if !t.isCurrent(a) {
		t.drop(a)
		return
	}
	t.held--
	ranLong := t.m.config.Now()-a.activeSince >= usefulRun
	switch failure := a.failure.Load(); {
	case t.deferred[a.Identity] != nil: // the cluster has already abandoned this epoch
	case failure != nil && (a.served.Load() || ranLong):
		t.reports.Add(keyOf(a), reports.CrashedAfterWork, *failure)
	case failure != nil:
		t.reports.Add(keyOf(a), reports.Crashed, *failure)
	default:
		t.reports.Add(keyOf(a), reports.Released, "")
	}
	t.drop(a)
}

// revoke tells everything that runs for an activation that it may no longer act.
func (t *activationTable) revoke(a *Activation, cause error) {
	a.owner.Store(false)
	a.scope.Cancel(cause)
	a.closeGate(cause)
	a.cancelRequests(cause)
	a.cancelQueued()
	if w := t.stopWaits[a]; w != nil && w.cancel != nil {
		w.cancel(cause)
	}
}

// orphan takes an activation out of the incarnation, and stops it. This process does not activate
// the identity again until the activation's callbacks have returned. The caller must already have
// removed it from t.activations.
func (t *activationTable) orphan(a *Activation, cause error) {
	t.orphans[a.Identity] = a
	t.revoke(a, cause)
	if a.state == stateConfirming || a.state == stateActive {
		t.beginStop(a)
	}
}

// discard ends an activation that the cluster has not confirmed.
func (t *activationTable) discard(a *Activation, cause error) {
	a.closeGate(cause)
	if a.state == stateStarting { // Kind.Activate did not succeed
		t.drop(a)
		return
	}
	t.forget(a)
	t.orphan(a, cause)
}

// checkStopWaits enforces Kind.StopTimeout.
//
// Invariant: the member does not release an identity while a callback may believe that it can act.
// So it first revokes the activation, and then waits for any lease that the callback has read.
func (t *activationTable) checkStopWaits() {
	for a, w := range t.stopWaits {
		if !w.timedOut && !time.Now().Before(w.deadline) {
			t.revoke(a, ErrStopTimeout)
			w.timedOut, w.leaseEnd = true, a.scope.Lease.Expiry()
		}
		if !w.timedOut || a.running || t.isCurrent(a) && t.m.config.Now() < w.leaseEnd {
			continue
		}
		if a.state == stateDeactivating {
			t.recordAbandoned(a, "Kind.Deactivate")
			t.onDeactivated(a)
		} else if a.abandonRequests() {
			t.recordAbandoned(a, "a handler")
			t.onStopped(a)
		}
	}
}

// recordAbandoned marks an activation as crashed because a callback has not returned.
func (t *activationTable) recordAbandoned(a *Activation, callback string) {
	text := callback + " did not return within the stop timeout of " + a.kind.StopTimeout.String()
	a.failure.CompareAndSwap(nil, &text)
	if !t.isCurrent(a) {
		t.abandonedAt = time.Now()
	}
	t.m.tasks.Go(func() { // a slow logger must not hold up the lease
		t.m.client.conn.warnings.warn("activation did not stop in time", "", "identity", a.Identity.String(), "error", text)
	})
}
