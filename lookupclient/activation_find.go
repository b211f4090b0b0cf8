package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/berth/berth/lookupclient/internal/gate"
	"github.com/berth/berth/placement"
)

// This file finds the activation for a request, and starts the activation if the identity is settled on this
// member but not running. It runs on the callers' goroutines.

// ownerLookupTimeout limits the lookup for a request that finds no activation. If the lookup times out, the
// requester gets ErrGone and retries, so the timeout need not cover an election. It must be well below one
// second, after which a router may abort a request whose placement was released.
const ownerLookupTimeout = 750 * time.Millisecond

// activationFor returns the activation that a request is for, once the cluster has confirmed it. It starts
// the activation if necessary. epoch is the one that the requester has sent, and zero matches any epoch.
// Every error wraps ErrGone or ErrNoSuchIdentity.
func (t *activationTable) activationFor(ctx context.Context, id placement.Identity, epoch placement.Epoch) (*Activation, error) {
	if t == nil { // the zero Member has no table
		return nil, gate.GoneError("", id, errNotActive)
	}
	a := t.current(id)
	if a != nil && a.state() != stateStarting && epoch <= a.Epoch {
		return a.awaitEpoch(ctx, epoch)
	}
	var err error
	var proof *leaderLookup
	p := Placement{Identity: id}
	if a != nil && epoch <= a.Epoch {
		p.Epoch = a.Epoch // Kind.Activate is running
	} else if p.Epoch, proof, err = t.lookUpOwnEpoch(ctx, id); err != nil {
		return nil, gate.GoneError(t.host.name, id, err)
	}
	if epoch != 0 && p.Epoch != epoch {
		return nil, t.wrongEpoch(id, p.Epoch, epoch)
	}
	a, err = t.activatePlacement(ctx, p, proof)
	if errors.Is(err, ErrNoSuchIdentity) {
		return nil, err
	}
	if err != nil {
		return nil, gate.GoneError(t.host.name, id, err)
	}
	return a.awaitEpoch(ctx, epoch)
}

// errNotActive is why a member that does not own an identity rejects its requests.
var errNotActive = errors.New("it is not active there")

// lookUpOwnEpoch returns the epoch under which id is settled on the current incarnation. It prefers the
// leader, because a follower may not know yet that a new placement is committed.
//
// If the leader at the other end of the member's stream has responded, proof lets the activation start
// without a confirmation. If another server has responded, proof is nil.
func (t *activationTable) lookUpOwnEpoch(ctx context.Context, id placement.Identity) (_ placement.Epoch, proof *leaderLookup, _ error) {
	ends := t.endedEpochs.Load() // before the lookup, so that a release during the lookup voids the proof
	s := t.host.State()
	if _, hosted := t.host.config.Kinds[id.Kind]; !hosted || s.LeaseLeft <= 0 || id.Validate() != nil {
		return 0, nil, errNotActive
	}
	resp, err := t.host.client.lookUpAtLeader(ctx, id, ownerLookupTimeout)
	if err != nil {
		return 0, nil, err
	}
	for _, r := range resp.Results {
		if p := r.Placement; r.Error == nil && p.GetIncarnation() == uint64(s.Incarnation) && !p.GetDraining() {
			if s.Server != "" && resp.Read.GetServedBy() == s.Server {
				proof = &leaderLookup{s.Incarnation, ends}
			}
			return placement.Epoch(p.GetEpoch()), proof, nil
		}
	}
	return 0, nil, errNotActive
}

// errOwnedElsewhere is why a request fails if the cluster rejects its activation.
var errOwnedElsewhere = errors.New("another member owns the identity")

// active is like activationFor, but makes no call to the cluster and starts no activation. It also fails if
// the activation is stopping. It counts as a use of the activation.
func (t *activationTable) active(ctx context.Context, id placement.Identity, epoch placement.Epoch) (*Activation, error) {
	if t == nil { // the zero Member has no table
		return nil, &notActiveError{id: id}
	}
	a := t.current(id)
	if a == nil || a.state() == stateStarting {
		return nil, &notActiveError{id, t.host.name}
	}
	a, err := a.awaitEpoch(ctx, epoch)
	if err != nil {
		return nil, err
	}
	a.kind.recent.touch(a)
	if err := a.stopCause(); err != nil {
		return nil, gate.GoneError(t.host.name, id, err)
	}
	return a, nil
}

// current returns the activation of id in the current incarnation, or nil.
func (t *activationTable) current(id placement.Identity) *Activation {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.activations[id]
}

// awaitEpoch returns the activation once it is confirmed or has ended. It fails immediately if the
// requester's epoch is neither zero nor that of the activation.
func (a *Activation) awaitEpoch(ctx context.Context, epoch placement.Epoch) (*Activation, error) {
	if epoch != 0 && a.Epoch != epoch {
		return nil, a.kind.table.wrongEpoch(a.Identity, a.Epoch, epoch)
	}
	if err := a.awaitConfirmation(ctx); err != nil {
		return nil, err
	}
	return a, nil
}

// notActiveError is the ErrGone for an identity without an activation. A router gets this error for each
// request that it forwards, so the text is formatted only on demand.
type notActiveError struct {
	id     placement.Identity
	member placement.MemberID
}

func (e *notActiveError) Error() string {
	return fmt.Sprintf("%v: %v is not active on %s", ErrGone, e.id, e.member)
}

func (e *notActiveError) Unwrap() error { return ErrGone }

func (t *activationTable) wrongEpoch(id placement.Identity, actual, requested placement.Epoch) error {
	return fmt.Errorf("%w: %v is active on %s under epoch %d, not %d", ErrGone, id, t.host.name, actual, requested)
}

// errPlacementEnded indicates that the placement ended after it was looked up, so the identity can
// be placed again.
var errPlacementEnded = errors.New("the placement has ended")

// activatePlacement asks the member's loop for the activation of a placement that names this member, and
// waits for the result. The loop starts the activation if necessary. proof may be nil.
func (t *activationTable) activatePlacement(ctx context.Context, p Placement, proof *leaderLookup) (*Activation, error) {
	w := make(chan activationResult, 1)
	t.host.post(func() { t.activateOnDemand(p, waiter{w, p.Epoch}, proof) })
	select {
	case x := <-w:
		return x.activation, x.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case <-t.host.ctx.Done():
		return nil, ErrClosed
	}
}
