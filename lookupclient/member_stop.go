package lookupclient

import (
	"context"
	"time"

	"github.com/berth/berth/lookupclient/internal/reports"
)

// This file stops activations. Every stop takes these steps, and skips those that do not apply:
//
//  1. Reject new requests, and wait for the running handlers.
//  2. Cancel the activation's context, and wait for Kind.Run.
//  3. Call Kind.Deactivate.
//  4. Release the identity.

// Deactivation tells [Kind.Deactivate] why and how an activation ends.
type Deactivation struct {
	// Cause is the first reason for the stop: [ErrStopRequested], [ErrLeaving], [ErrIdle],
	// [ErrEvicted], [ErrStopped], a [*PanicError], [ErrNotOwner], [ErrLeaseLost], or the reason why
	// the member has stopped, such as [ErrClosed]. A panic replaces an earlier reason.
	Cause error
	// MaySave reports whether Deactivate may save state: the lease is held, and no handler has
	// panicked, which may have left a change half made. If not, it must only free resources.
	MaySave bool
	// LeaseHeld reports whether this member still owned the identity when the call began. If so,
	// [Activation.Check] succeeds until Context is done. If not, another member may own the
	// identity already. It is also true after a panic, so decide by MaySave whether to save.
	LeaseHeld bool

	ctx context.Context
}

// Context returns the context for saving state. It is canceled if the lease is lost, and after
// [Kind.StopTimeout]. If LeaseHeld is false, it is canceled already. The activation's own context
// is always canceled before Deactivate is called.
func (d Deactivation) Context() context.Context {
	if d.ctx == nil {
		return context.Background()
	}
	return d.ctx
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

// deactivate calls Kind.Deactivate, and recovers a panic.
func (a *Activation) deactivate(ctx context.Context) {
	defer a.crashOnPanic()
	d := Deactivation{Cause: a.stopCause(), LeaseHeld: ctx.Err() == nil, ctx: ctx}
	d.MaySave = d.LeaseHeld && !isPanic(d.Cause)
	a.kind.Deactivate(a, d)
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

// awaitOrphans handles events until all activations of a closed member have stopped.
func (l *memberLoop) awaitOrphans(tick <-chan time.Time) {
	for len(l.table.orphans) > 0 {
		select {
		case f := <-l.m.events:
			f()
		case <-tick:
			l.table.checkStopWaits()
		}
	}
}
