package lookupclient

import (
	"errors"
	"fmt"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/leaseclock"
	"github.com/berth/berth/lookupclient/internal/reports"
)

// This file has the activationTable methods that start activations and follow the cluster's orders.

// activate starts an activation that the cluster ordered or a local caller requested. It ignores
// duplicates: the leader resends all open orders on each new stream.
func (t *activationTable) activate(h *apiv1.Held) {
	p := reports.KeyOf(h)
	id, epoch := p.Identity, p.Epoch
	if t.reports.Ends(p) {
		// Invariant: an epoch that the member has given up is never started again. The cluster
		// could otherwise accept its confirmation, and apply the release afterwards.
		return
	}
	if old := t.activations[id]; old != nil {
		if old.Epoch < epoch {
			// The cluster has abandoned the old epoch and chosen this member again. The old
			// activation must stop first.
			t.deferOrder(h)
			old.superseded = true
			t.revoke(old, ErrNotOwner)
			t.stopActivation(old, ErrNotOwner)
		}
		if old.Epoch == epoch && h.Kept { // it has become kept since its first order
			old.kept.Store(true)
			old.kind.recent.remove(old)
		}
		return
	}
	if t.orphans[id] != nil {
		t.deferOrder(h)
		return
	}
	if t.leaving {
		t.reject(p, ErrLeaving)
		return
	}
	kind, ok := t.kinds[h.Kind]
	if !ok {
		t.reject(p, fmt.Errorf("kind %s is not registered on this member", h.Kind))
		return
	}
	a := &Activation{Identity: id, Epoch: epoch, scope: leaseclock.Scope{Lease: t.incarnation}, kind: kind, state: stateStarting}
	a.kept.Store(h.Kept)
	a.span = t.m.client.conn.tracing.startActivation(id, epoch)
	t.mu.Lock()
	t.activations[id] = a
	t.mu.Unlock()
	if kind.Activate == nil {
		t.onActivateReturned(a, nil)
		return
	}
	t.queueActivate(a)
}

// callRun calls Kind.Run.
func (a *Activation) callRun() {
	defer a.crashOnPanic()
	a.kind.Run(a)
}

// crashOnPanic, if it is deferred, recovers a panic and stops the activation as a crash.
func (a *Activation) crashOnPanic() {
	if x := recover(); x != nil {
		_ = a.crash(x)
	}
}

// goCallback runs the Kind callback f on a new goroutine. It then calls after, even if f exited the
// goroutine with runtime.Goexit, as t.FailNow does.
func (m *Member) goCallback(f, after func()) {
	m.tasks.Go(func() {
		defer after()
		f()
	})
}

// deferOrder postpones an order until the identity's previous activation has stopped. Only the
// order with the highest epoch is kept.
func (t *activationTable) deferOrder(h *apiv1.Held) {
	if old := t.deferred[reports.KeyOf(h).Identity]; old == nil || old.Epoch < h.Epoch || old.Epoch == h.Epoch && h.Kept {
		t.deferred[reports.KeyOf(h).Identity] = h
	}
}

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

// handleOutcome handles the cluster's response to a report.
func (t *activationTable) handleOutcome(o *apiv1.HeldOutcome) {
	p := reports.KeyOf(o.Held)
	kind, ok := t.reports.Acknowledge(o.Held)
	if !ok {
		return // a duplicate response to an earlier report
	}
	a := t.activations[p.Identity]
	switch {
	case kind != reports.Ready:
		// The epoch has ended, whatever the response. Waiters retry with a new placement.
		if a == nil && t.deferred[p.Identity] == nil {
			t.notifyWaiters(p.Identity, activationResult{err: errPlacementEnded})
		}
	case o.Ok:
		t.onConfirmed(a)
	default:
		a.closeGate(ErrNotOwner)
		if t.deferred[p.Identity] == nil {
			t.notifyWaiters(p.Identity, activationResult{err: rejectionError(o.Reason)})
		}
		t.discard(a, ErrNotOwner)
	}
}

// handleAccepted handles the cluster's acceptance of the confirmation that was sent with nonce.
func (t *activationTable) handleAccepted(nonce uint64) {
	if p, ok := t.reports.Accept(nonce); ok {
		t.onConfirmed(t.activations[p.Identity])
	}
}

// rejectionError returns the error for the waiters of an activation whose confirmation was
// rejected.
func rejectionError(reason string) error {
	switch apiv1.Reason(reason) {
	case apiv1.ReasonNotPlaced, apiv1.ReasonUnsettled:
		return errPlacementEnded // it was removed in the meantime, and has no owner
	}
	return ErrOwnedElsewhere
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

// handleStop handles the cluster's order to stop an activation. It reports whether that is the
// first request to stop it.
func (t *activationTable) handleStop(h *apiv1.Held) (first bool) {
	p := reports.KeyOf(h)
	a := t.activations[p.Identity]
	if a == nil || a.Epoch != p.Epoch {
		// The activation has already stopped, or will never start. The cluster still waits for a
		// release.
		if w := t.deferred[p.Identity]; w != nil && w.Epoch == h.Epoch {
			delete(t.deferred, p.Identity)
		}
		if !t.reports.Has(p) {
			t.reports.Add(p, reports.Released, "")
		}
		return false
	}
	first, cause := !a.stopRequested, ErrStopRequested
	if t.leaving {
		cause = ErrLeaving
	}
	t.scheduleStop(a, cause)
	return first
}

// reject reports that an activation was not attempted, or was interrupted.
func (t *activationTable) reject(p reports.Key, why error) {
	t.notifyWaiters(p.Identity, activationResult{err: why})
	t.reports.Add(p, reports.Refused, why.Error())
}
