package lookupclient

import (
	"context"
	"errors"
	"fmt"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// ErrOwnedElsewhere is returned by [Member.Activate] if another member owns the identity.
var ErrOwnedElsewhere = errors.New("another member owns the identity")

// Activation returns the activation that should serve an incoming request for id. epoch is the
// [Placement.Epoch] that the requester sent; zero matches any epoch.
//
// Activation makes no call to the cluster. It blocks only while the activation is waiting for the
// cluster's confirmation, because a requester can see the settled placement a few milliseconds
// before the member does.
//
// If id is not active on this member under that epoch, or may not act right now, the error wraps
// [ErrGone]. Pass that on to the requester, so that its [Client.Reach] looks up the owner again.
//
// The process can be paused between this call and a side effect. Call [Activation.Check] right
// before each side effect, or send the epoch with it.
//
// Deprecated: Use [Member.Do]. A graceful stop does not wait for the callers of Activation, so the
// next owner can load the state before such a request has written it.
func (m *Member) Activation(ctx context.Context, id placement.Identity, epoch placement.Epoch) (*Activation, error) {
	a := m.current(id)
	if a == nil || !a.ready.Load() {
		return nil, fmt.Errorf("%w: %v is not active on %s", ErrGone, id, m.config.Name)
	}
	a, err := m.awaitConfirmation(ctx, a, epoch)
	if err != nil {
		return nil, err
	}
	a.kind.recent.touch(a)
	if err := a.stopCause(); err != nil {
		return nil, m.gone(id, err)
	}
	return a, nil
}

// current returns the activation of id in the current incarnation, or nil.
func (m *Member) current(id placement.Identity) *Activation {
	if m.table == nil { // the zero Member has no activations
		return nil
	}
	m.table.mu.RLock()
	defer m.table.mu.RUnlock()
	return m.table.activations[id]
}

// awaitConfirmation checks the epoch, and returns a once it is confirmed or is stopping.
func (m *Member) awaitConfirmation(ctx context.Context, a *Activation, epoch placement.Epoch) (*Activation, error) {
	if epoch != 0 && a.Epoch != epoch {
		return nil, m.wrongEpoch(a.Identity, a.Epoch, epoch)
	}
	if !a.owner.Load() {
		select {
		case <-a.confirmation():
		case <-a.scope.Context().Done():
		case <-ctx.Done():
			return nil, m.gone(a.Identity, context.Cause(ctx))
		}
	}
	return a, nil
}

func (m *Member) gone(id placement.Identity, cause error) error {
	return fmt.Errorf("%w: %v on %s: %w", ErrGone, id, m.config.Name, cause)
}

func (m *Member) wrongEpoch(id placement.Identity, actual, requested placement.Epoch) error {
	return fmt.Errorf("%w: %v is active on %s under epoch %d, not %d", ErrGone, id, m.config.Name, actual, requested)
}

// Activate returns this member's activation of id, and starts one if there is none. Use it when a
// request arrives for an identity whose kind is settled as soon as it is placed: the cluster sends
// no activation orders for such kinds.
//
// If id has no owner, Activate places it. If its activation is stopping, Activate waits for that to
// finish and places id again.
//
// Besides the errors of [Client.Place] and of ctx, it returns:
//   - [ErrOwnedElsewhere] if another member owns id.
//   - The error from [Kind.Activate], if that fails. The identity then has no owner.
//   - [ErrLeaseLost] if the member's lease expires during the call.
//   - [ErrLeaving] if the member is leaving.
//   - [ErrClosed] if the member has stopped.
//
// Deprecated: Use [Client.Reach] to place id, and [Member.Do], which starts the activation. A
// graceful stop does not wait for the callers of Activate, so their writes can be lost.
func (m *Member) Activate(ctx context.Context, id placement.Identity) (*Activation, error) {
	for m.ctx.Err() == nil {
		p, err := m.client.ensurePlaced(ctx, id)
		if err != nil {
			return nil, err
		}
		if p.Member != m.config.Name {
			return nil, ErrOwnedElsewhere
		}
		if a, err := m.activatePlacement(ctx, p); !errors.Is(err, errPlacementEnded) {
			return a, err
		}
	}
	return nil, ErrClosed
}

// errPlacementEnded indicates that the placement ended after it was looked up, so the identity can
// be placed again.
var errPlacementEnded = errors.New("the placement has ended")

// activatePlacement returns the activation for a placement that names this member, and starts it if
// necessary.
func (m *Member) activatePlacement(ctx context.Context, p Placement) (*Activation, error) {
	w := make(chan activationResult, 1)
	m.post(func() { m.table.activateOnDemand(p, w) })
	select {
	case x := <-w:
		return x.activation, x.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case <-m.ctx.Done():
		return nil, ErrClosed
	}
}

// activationResult is the result that a caller of [Member.Activate] waits for.
type activationResult struct {
	activation *Activation
	err        error
}

// activateOnDemand activates a placement that names this member, and sends the result to w. The
// response to the confirmation decides whether the current incarnation is really the owner.
//
// Invariant: every waiter is notified. While an identity has waiters, it also has an activation, a
// deferred order or an unacknowledged release. Whichever of these finishes last notifies them.
func (t *activationTable) activateOnDemand(p Placement, w chan<- activationResult) {
	if a := t.activations[p.Identity]; a != nil && a.Epoch >= p.Epoch && a.state == stateActive && a.stopCause() == nil {
		a.kind.recent.touch(a)
		w <- activationResult{activation: a}
		return
	}
	if t.m.ctx.Err() != nil {
		w <- activationResult{err: ErrClosed}
		return
	}
	if t.incarnation == nil {
		w <- activationResult{err: ErrLeaseLost}
		return
	}
	t.waiters[p.Identity] = append(t.waiters[p.Identity], w)
	t.activate(&apiv1.Held{Kind: p.Identity.Kind, Key: p.Identity.Key, Epoch: uint64(p.Epoch)})
}

// notifyWaiters sends x to all callers that wait for the activation of id.
func (t *activationTable) notifyWaiters(id placement.Identity, x activationResult) {
	for _, w := range t.waiters[id] {
		w <- x
	}
	delete(t.waiters, id)
}
