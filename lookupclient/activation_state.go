package lookupclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient/internal/gate"
	"github.com/berth/berth/lookupclient/internal/reports"
	"github.com/berth/berth/lookupclient/internal/ticks"
	"github.com/berth/berth/placement"
)

// activationState is a step in the life of an activation. This file has all transitions, and only
// the member's loop makes them.
//
//	state         event                                function            next state
//	starting      Kind.Activate succeeds               onActivateReturned  confirming
//	starting      Kind.Activate fails                  onStartAborted      stopped
//	starting      it succeeds after a stop             onStartAborted      stopping, as an orphan
//	confirming    the cluster accepts                  onConfirmed         active
//	confirming    a leaderLookup has confirmed it      onConfirmed         active
//	confirming    the cluster accepts after a stop     onConfirmed         stopping
//	confirming    the cluster rejects                  discard             stopping, as an orphan
//	active        a graceful stop begins               stopActivation      stopping
//	active        Kind.Run returns                     onRunReturned       stopping
//	stopping      handlers and Kind.Run have returned  advanceStop         awaitingSlot
//	awaitingSlot  the kind has a free slot             beginDeactivate     deactivating
//	deactivating  Kind.Deactivate returns              onDeactivated       stopped
//
// Without a Kind.Deactivate, stopping leads directly to stopped. The member also gives up on a
// handler or Kind.Deactivate that outlasts its timeout and the lease, but never on Kind.Run; see
// checkStopWaits. In each case, onStopped releases the identity.
//
// A graceful stop comes from the application (requestStop), or from the stopScheduler, which decides
// when the stops of the cluster, of Member.Leave and of the kind's limits begin.
//
// In any state, the end of the incarnation makes the activation an orphan. An orphan takes the
// remaining steps of a stop, but may not act, and releases nothing.
type activationState uint8

const (
	stateStarting     activationState = iota // Kind.Activate is queued or running
	stateConfirming                          // requests wait for the cluster's response
	stateActive                              // it admits requests
	stateStopping                            // it rejects requests, and waits for its handlers and then for Kind.Run
	stateAwaitingSlot                        // Kind.Deactivate is queued
	stateDeactivating                        // Kind.Deactivate is running
	stateStopped
)

func (a *Activation) state() activationState { return activationState(a.currentState.Load()) }

func (a *Activation) setState(s activationState) { a.currentState.Store(uint32(s)) }

// onActivateReturned handles the result of Kind.Activate.
func (t *activationTable) onActivateReturned(a *Activation, err error) {
	if err == nil {
		a.setState(stateConfirming)
		err = a.stopCause()
	}
	switch {
	case !t.isCurrent(a):
		t.discard(a, ErrNotOwner)
	case err != nil:
		t.onStartAborted(a, err)
	case a.settled:
		t.onConfirmed(a)
	default:
		t.reports.Add(keyOf(a), reports.Ready, "")
	}
}

// onStartAborted reports and discards an activation that failed or was stopped during Kind.Activate.
func (t *activationTable) onStartAborted(a *Activation, err error) {
	cause := a.stopCause()
	a.closeGate(ErrNotOwner)
	a.endSpan(err)
	switch {
	case t.deferred[a.Identity] != nil: // the cluster has already abandoned this epoch
	case errors.Is(cause, ErrStopRequested) && !errors.Is(cause, ErrStopped):
		t.endEpoch(keyOf(a), reports.Released, "")
	case errors.Is(cause, ErrLeaving): // Activate was interrupted, so its error is not a failure
		t.reject(keyOf(a), ErrLeaving)
	case errors.Is(err, private.ErrRefused):
		t.reject(keyOf(a), err)
	case errors.Is(err, ErrNoSuchIdentity):
		t.notifyWaiters(a.Identity, activationResult{err: fmt.Errorf("%v: %w", a.Identity, ErrNoSuchIdentity)})
		t.endEpoch(keyOf(a), reports.Unknown, ErrNoSuchIdentity.Error())
	default:
		t.notifyWaiters(a.Identity, activationResult{err: err})
		a.kind.metrics.failed()
		t.endEpoch(keyOf(a), reports.Failed, err.Error())
	}
	t.discard(a, ErrNotOwner)
}

// onConfirmed makes a confirmed activation active, and starts its Kind.Run.
func (t *activationTable) onConfirmed(a *Activation) {
	a.endSpan(nil)
	a.setState(stateActive)
	a.activeSince = t.host.now()
	if t.stops.isStoppingAll {
		a.closeGate(ErrLeaving)
	}
	a.kind.recent.add(a)
	a.kind.metrics.confirmed(a)
	recovery := a.alarm.reserveRecovery() // before the confirmation admits any other request
	a.confirm()
	if recovery != nil {
		go recovery.run() // not one of the member's tasks: Close may abandon a handler
	}
	t.held++
	cause := a.stopCause()
	if a.kind.Run != nil {
		a.running = true
		t.host.goCallback(a.callRun, func() {
			a.spareJobs()
			a.closeGate(cmp.Or(a.stopCause(), ErrStopped)) // the loop may not have seen a lost lease yet
			t.host.post(func() { t.onRunReturned(a) })
		})
	}
	if cause != nil { // waiters are notified after the release
		a.closeGate(cause)
		t.beginStop(a)
		return
	}
	t.notifyWaiters(a.Identity, activationResult{activation: a})
	t.stops.passivate(a.kind)
}

// stopWait is the wait of a stopping activation for its handlers, or for Kind.Deactivate.
type stopWait struct {
	deadline time.Time // when Kind.StopTimeout expires
	timedOut bool
	// leaseEnd is the latest expiry that Activation.LeaseLeft has promised, by the member's clock.
	// It is set when the wait times out.
	leaseEnd time.Duration
	cancel   context.CancelCauseFunc // cancels the context of Deactivate; nil for handlers
	hasCut   bool                    // see cutForSave
}

// stopActivation begins to stop an activation, without waiting for a slot as the stopScheduler does.
func (t *activationTable) stopActivation(a *Activation, cause error) {
	a.stopRequested = true
	a.closeGate(cause)
	a.cancelQueued()
	if a.state() == stateActive {
		t.beginStop(a)
	}
	// A starting activation ends when Activate returns. A confirming one ends when the outcome
	// arrives; if that accepts it, it becomes active and stops immediately.
}

// beginStop starts the wait for the handlers and Kind.Run. The gate must be closed.
func (t *activationTable) beginStop(a *Activation) {
	a.setState(stateStopping)
	a.kind.recent.remove(a)
	a.kind.reserveSlot(a)
	if a.gate.HasRequests() {
		t.stopWaits[a] = &stopWait{deadline: time.Now().Add(a.kind.StopTimeout)}
	}
	t.advanceStop(a)
}

// advanceStop cancels the activation's context once its handlers have returned, and leaves
// stateStopping once Kind.Run has returned too.
func (t *activationTable) advanceStop(a *Activation) {
	if a.state() != stateStopping || a.gate.HasRequests() {
		return
	}
	delete(t.stopWaits, a)
	a.scope.Cancel(a.gate.Cause())
	switch {
	case a.running: // onRunReturned continues
	case a.kind.Deactivate != nil:
		t.queueDeactivate(a)
	default:
		t.onStopped(a)
	}
}

// onRunReturned stops an activation whose Kind.Run has returned, or continues its stop.
func (t *activationTable) onRunReturned(a *Activation) {
	a.running = false
	if a.state() == stateActive {
		t.beginStop(a)
		return
	}
	t.advanceStop(a)
}

// queueDeactivate makes an activation whose handlers and Kind.Run have returned wait for a slot.
func (t *activationTable) queueDeactivate(a *Activation) {
	a.setState(stateAwaitingSlot)
	delete(a.kind.slots.reserved, a)
	a.kind.slots.ready = append(a.kind.slots.ready, a)
	t.stops.startDeactivations(a.kind)
}

// beginDeactivate calls Kind.Deactivate, which may act only if the member still owns the identity.
func (t *activationTable) beginDeactivate(a *Activation) {
	owner := t.isCurrent(a) && !a.superseded
	a.owner.Store(owner) // a handler's timeout may have cleared it
	a.setState(stateDeactivating)
	a.kind.slots.running++
	ctx, cancel := context.WithCancelCause(a.scope.Lease.Context())
	if !owner {
		cancel(a.gate.Cause())
	}
	t.stopWaits[a] = &stopWait{deadline: time.Now().Add(a.kind.DeactivateTimeout), cancel: cancel}
	go func() { // not one of the member's tasks, because Close does not wait for it for ever
		defer t.host.post(func() { t.onDeactivated(a) })
		a.deactivate(a.scope.Lease.WithClock(ctx))
	}()
}

// onDeactivated releases an activation whose Kind.Deactivate has returned or is abandoned.
func (t *activationTable) onDeactivated(a *Activation) {
	if a.state() != stateDeactivating {
		return // it was abandoned earlier
	}
	t.stopWaits[a].cancel(nil)
	a.kind.slots.running--
	t.onStopped(a)
	t.stops.startDeactivations(a.kind)
	t.stops.passivate(a.kind)
}

// usefulRun is how long an activation must run for that alone to count as useful work.
const usefulRun = 10 * time.Second

// onStopped releases an activation. It runs only after the activation has completely stopped.
func (t *activationTable) onStopped(a *Activation) {
	a.setState(stateStopped)
	a.kind.metrics.stopped(a)
	a.owner.Store(false)
	delete(t.stopWaits, a)
	if !t.isCurrent(a) {
		t.drop(a)
		return
	}
	t.held--
	ranLong := t.host.now()-a.activeSince >= usefulRun
	switch failure := a.failure.Load(); {
	case t.deferred[a.Identity] != nil: // the cluster has already abandoned this epoch
	case failure != nil && (a.served.Load() || ranLong):
		t.endEpoch(keyOf(a), reports.CrashedAfterWork, *failure)
	case failure != nil:
		t.endEpoch(keyOf(a), reports.Crashed, *failure)
	default:
		t.endEpoch(keyOf(a), reports.Released, "")
	}
	t.drop(a)
}

// revoke tells everything that runs for an activation that it may no longer act.
func (t *activationTable) revoke(a *Activation, cause error) {
	a.owner.Store(false)
	a.scope.Cancel(cause)
	a.closeGate(cause)
	a.gate.CancelRequests(cause)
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
	if a.state() == stateConfirming || a.state() == stateActive {
		t.beginStop(a)
	}
}

// discard ends an activation that the cluster has not confirmed.
func (t *activationTable) discard(a *Activation, cause error) {
	a.closeGate(cause)
	if a.state() == stateStarting { // Kind.Activate did not succeed
		a.setState(stateStopped)
		t.drop(a)
		return
	}
	t.forget(a)
	t.orphan(a, cause)
}

// cutDelay is how long after Kind.StopTimeout a save waits before it cuts the transfers that the revocation
// has not ended. That can cost a client's other requests, so the client may resume first.
const cutDelay = 5 * time.Second

// cutForSave cuts the transfers that a save still waits for: after cutDelay, or before the member would
// abandon their handlers.
func (t *activationTable) cutForSave(a *Activation, w *stopWait) {
	saveWaits := a.kind.Deactivate != nil && t.isCurrent(a)
	isDue := time.Since(w.deadline) >= cutDelay || t.host.now() >= w.leaseEnd
	if !saveWaits || !isDue || w.hasCut {
		return
	}
	w.hasCut = true
	if a.gate.CutTransfers() {
		w.leaseEnd = max(w.leaseEnd, t.host.now()+gate.ReturnTimeMin) // a longer wait is safe
	}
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
		if w.timedOut {
			t.cutForSave(a, w)
		}
		mayRelyOnLease := t.isCurrent(a) && t.host.now() < w.leaseEnd
		if !w.timedOut || a.running || mayRelyOnLease {
			continue
		}
		if a.state() == stateDeactivating {
			t.recordAbandoned(a, "Kind.Deactivate", a.kind.DeactivateTimeout)
			t.onDeactivated(a)
		} else if a.gate.Abandon() {
			t.recordAbandoned(a, "a handler", a.kind.StopTimeout)
			t.onStopped(a)
		}
	}
}

// restartStopWait gives the running handler a whole Kind.StopTimeout, unless it may no longer act.
func (t *activationTable) restartStopWait(a *Activation) {
	if w := t.stopWaits[a]; w != nil && a.scope.Cause() == nil {
		w.deadline = time.Now().Add(a.kind.StopTimeout)
	}
}

// recordAbandoned marks an activation as crashed because a callback has not returned.
func (t *activationTable) recordAbandoned(a *Activation, callback string, timeout time.Duration) {
	text := callback + " did not return within the stop timeout of " + timeout.String()
	a.failure.CompareAndSwap(nil, &text)
	if !t.isCurrent(a) {
		t.abandonedAt = time.Now()
	}
	t.host.tasks.Go(func() { // a slow logger must not hold up the lease
		t.host.warnings.warn("activation did not stop in time", "", "identity", a.Identity.String(), "error", text)
	})
}

// endIncarnation discards the state of the incarnation. Activations with a running callback become
// orphans: this process does not activate their identities again until the callback returns.
func (t *activationTable) endIncarnation(cause error) {
	if t.host.ctx.Err() != nil {
		clear(t.waiters) // they also wait for that context, and then return ErrClosed
	}
	t.incarnation = nil
	t.stops.drain.queue, t.unverified = nil, nil
	ended := t.activations
	t.mu.Lock()
	t.activations = map[placement.Identity]*Activation{}
	t.mu.Unlock()
	clear(t.deferred)
	for _, a := range ended {
		a.endSpan(cause)
		t.orphan(a, cause)
	}
	for id := range t.waiters {
		t.notifyWaiters(id, activationResult{err: cause})
	}
	t.reports.Clear()
	t.held = 0
}

// mayStillRun reports whether a callback of the ended incarnation inc may still be acting. That is so while
// the callback runs. It is also so for one lease, of length ttl, after the table has abandoned a callback,
// which may rely on the lease that it has last read.
func (t *activationTable) mayStillRun(inc placement.Incarnation, ttl time.Duration) bool {
	for _, a := range t.orphans {
		if a.scope.Lease.Incarnation() == inc {
			return true
		}
	}
	return time.Since(t.abandonedAt) < ttl
}

// awaitOrphans takes the place of the loop of a closed member. It runs the functions that are posted to events,
// and enforces Kind.StopTimeout, until all activations have stopped.
func (t *activationTable) awaitOrphans(events <-chan func()) {
	tick := time.Tick(ticks.Interval)
	for t.hasOrphans() {
		select {
		case f := <-events:
			f()
		case <-tick:
			t.checkStopWaits()
		}
	}
}
