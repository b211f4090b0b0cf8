package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"

	"github.com/berth/berth/lookupclient/apiv1"
)

// This file has the memberLoop methods that start activations and follow the cluster's orders.

// activate starts an activation that the cluster ordered or a local caller requested. It ignores
// duplicates: the leader resends all open orders on each new stream.
func (l *memberLoop) activate(h *apiv1.Held) {
	p := keyOfHeld(h)
	id, epoch := p.Identity, p.epoch
	if r := l.reports.open[p]; r != nil && r.kind != reportReady {
		// Invariant: an epoch that the member has given up is never started again. The cluster
		// could otherwise accept its confirmation, and apply the release afterwards.
		return
	}
	if old := l.activations[id]; old != nil {
		if old.Epoch < epoch {
			// The cluster has abandoned the old epoch and chosen this member again. The old
			// activation must stop first.
			l.deferOrder(h)
			old.superseded = true
			l.revoke(old, ErrNotOwner)
			l.stopActivation(old, ErrNotOwner)
		}
		if old.Epoch == epoch && h.Kept { // it has become kept since its first order
			old.kept = true
			old.kind.recent.remove(old)
		}
		return
	}
	if l.orphans[id] != nil {
		l.deferOrder(h)
		return
	}
	if l.leaving != nil {
		l.reject(p, ErrLeaving)
		return
	}
	kind, ok := l.kinds[h.Kind]
	if !ok {
		l.reject(p, fmt.Errorf("kind %s is not registered on this member", h.Kind))
		return
	}
	a := &Activation{Identity: id, Epoch: epoch, leaseScope: leaseScope{incarnation: l.incarnation}, kind: kind, state: stateStarting}
	a.kept = h.Kept
	a.span = l.m.client.conn.tracing.startActivation(id, epoch)
	l.activationsMu.Lock()
	l.activations[id] = a
	l.activationsMu.Unlock()
	if kind.Activate == nil {
		l.onActivateReturned(a, nil)
		return
	}
	ticket := kind.pool.Enqueue()
	spanCtx := ticket.Context(contextWithSpan(a.context(), a.span))
	err := errNoReturn
	l.m.goCallback(func() {
		select {
		case <-ticket.Granted:
			kind.starts.add(a)
			if ticket.Overflow {
				l.m.post(func() { l.reportOverflow(a) })
			}
			if err = a.callActivate(spanCtx); err != nil && spanCtx.Err() == nil && !isPanic(err) {
				l.m.client.conn.warnings.activationFailed(id, err)
			}
		case <-spanCtx.Done():
			err = a.endCause()
		}
	}, func() {
		ticket.Release()
		l.m.post(func() { l.onActivateReturned(a, err) })
	})
}

// callActivate calls Kind.Activate, and returns a panic as its error.
func (a *Activation) callActivate(ctx context.Context) (err error) {
	defer func() {
		if x := recover(); x != nil {
			stack := debug.Stack()
			err = &PanicError{Value: x, Stack: stack}
			a.kind.loop.m.client.logPanic(a.Identity, err, stack)
		}
	}()
	return a.kind.Activate(ctx, a)
}

// callRun calls Kind.Run. A panic stops the activation, as a crash.
func (a *Activation) callRun() {
	defer func() {
		if x := recover(); x != nil {
			_ = a.crash(x)
		}
	}()
	a.kind.Run(a)
}

// errNoReturn is the failure of an activation whose Kind.Activate called runtime.Goexit.
var errNoReturn = errors.New("Kind.Activate did not return: it ended its goroutine")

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
func (l *memberLoop) deferOrder(h *apiv1.Held) {
	if old := l.deferred[keyOfHeld(h).Identity]; old == nil || old.Epoch < h.Epoch || old.Epoch == h.Epoch && h.Kept {
		l.deferred[keyOfHeld(h).Identity] = h
	}
}

// discard ends an activation that the cluster has not confirmed.
func (l *memberLoop) discard(a *Activation, cause error) {
	a.closeGate(cause)
	if a.state == stateStarting { // Kind.Activate did not succeed
		l.drop(a)
		return
	}
	l.forget(a)
	l.orphan(a, cause)
}

// forget removes a from the activations of the current incarnation, if it is one of them.
func (l *memberLoop) forget(a *Activation) {
	if l.isCurrent(a) {
		l.activationsMu.Lock()
		delete(l.activations, a.Identity)
		l.activationsMu.Unlock()
	}
}

// drop discards a stopped activation, and starts the order that was deferred for it, if any.
func (l *memberLoop) drop(a *Activation) {
	id := a.Identity
	if a.span != nil {
		a.endSpan(a.endCause())
	}
	if l.orphans[id] == a {
		delete(l.orphans, id)
	}
	l.forget(a)
	if h := l.deferred[id]; h != nil && l.activations[id] == nil && l.orphans[id] == nil {
		delete(l.deferred, id)
		l.activate(h)
	}
}

// isCurrent reports whether a belongs to the current incarnation and has not been dropped.
func (l *memberLoop) isCurrent(a *Activation) bool { return l.activations[a.Identity] == a }

// onActivateReturned handles the result of Kind.Activate.
func (l *memberLoop) onActivateReturned(a *Activation, err error) {
	if err == nil {
		a.state = stateConfirming
		err = a.stopCause()
	}
	if !l.isCurrent(a) {
		l.discard(a, ErrNotOwner)
		return
	}
	if err == nil {
		a.ready.Store(true)
		l.reports.add(keyOf(a), reportReady, "")
		return
	}
	cause := a.stopCause()
	a.closeGate(ErrNotOwner)
	a.endSpan(err)
	switch {
	case l.deferred[a.Identity] != nil: // the cluster has already abandoned this epoch
	case errors.Is(cause, ErrStopRequested) && !errors.Is(cause, ErrStopped):
		l.reports.add(keyOf(a), reportReleased, "")
	case errors.Is(cause, ErrLeaving): // Activate was interrupted, so its error is not a failure
		l.reject(keyOf(a), ErrLeaving)
	default:
		l.notifyWaiters(a.Identity, activationResult{err: err})
		a.kind.metrics.failed()
		l.reports.add(keyOf(a), reportFailed, err.Error())
	}
	l.discard(a, ErrNotOwner)
}

// handleOutcome handles the cluster's response to a report.
func (l *memberLoop) handleOutcome(o *apiv1.HeldOutcome) {
	p := keyOfHeld(o.Held)
	r := l.reports.open[p]
	if r == nil || o.Held.GetNonce() < r.firstNonce {
		return // a duplicate response to an earlier report
	}
	l.reports.close(p)
	a := l.activations[p.Identity]
	switch {
	case r.kind != reportReady:
		// The epoch has ended, whatever the response. Waiters retry with a new placement.
		if a == nil && l.deferred[p.Identity] == nil {
			l.notifyWaiters(p.Identity, activationResult{err: errPlacementEnded})
		}
	case o.Ok:
		l.onConfirmed(a)
	default:
		a.closeGate(ErrNotOwner)
		if l.deferred[p.Identity] == nil {
			l.notifyWaiters(p.Identity, activationResult{err: rejectionError(o.Reason)})
		}
		l.discard(a, ErrNotOwner)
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
func (l *memberLoop) onConfirmed(a *Activation) {
	a.endSpan(nil)
	a.state, a.activeSince = stateActive, l.m.config.Now()
	if l.leaving != nil {
		a.closeGate(ErrLeaving)
	}
	a.kind.recent.add(a)
	a.kind.metrics.confirmed(a)
	a.confirm()
	l.held++
	cause := a.stopCause()
	if a.kind.Run != nil {
		a.running = true
		l.m.goCallback(a.callRun, func() {
			a.closeGate(ErrStopped)
			l.m.post(func() { l.onRunReturned(a) })
		})
	}
	if cause != nil { // waiters are notified after the release
		a.closeGate(cause)
		l.beginStop(a)
		return
	}
	l.notifyWaiters(a.Identity, activationResult{activation: a})
	l.passivate(a.kind)
}

// handleStop handles the cluster's order to stop an activation.
func (l *memberLoop) handleStop(h *apiv1.Held) {
	p := keyOfHeld(h)
	a := l.activations[p.Identity]
	if a == nil || a.Epoch != p.epoch {
		// The activation has already stopped, or will never start. The cluster still waits for a
		// release.
		if w := l.deferred[p.Identity]; w != nil && w.Epoch == h.Epoch {
			delete(l.deferred, p.Identity)
		}
		if l.reports.open[p] == nil {
			l.reports.add(p, reportReleased, "")
		}
		return
	}
	cause := ErrStopRequested
	if l.leaving != nil {
		cause = ErrLeaving
		if !a.stopRequested {
			l.leaving.stopped++
		}
	}
	l.scheduleStop(a, cause)
}

// reject reports that an activation was not attempted, or was interrupted.
func (l *memberLoop) reject(p activationKey, why error) {
	l.notifyWaiters(p.Identity, activationResult{err: why})
	l.reports.add(p, reportRefused, why.Error())
}
