package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/berth/berth/placement"
)

// Do runs handler inside the activation of id, on the caller's goroutine, and returns its error.
// epoch is the [Placement.Epoch] that the requester sent; zero matches any epoch.
//
// A graceful stop admits no new request, and waits for running handlers for up to
// [Kind.StopTimeout]. Until then it does not affect them: their ctx and a.Context() are not
// canceled, and [Activation.Check] succeeds. A lost lease cancels them immediately. The process can
// be paused at any point, so send a.Epoch with each write.
//
// A call that comes back to a stopping activation from one of its handlers, with that handler's ctx
// or through the routers, is still admitted. If the kind is serial, it gets ErrBusy immediately.
//
// If id is active, Do makes no call to the cluster. Otherwise it looks id up, and starts the
// activation if id is settled on this member, as it is for a kind that settles on placement. Do
// never places id.
//
// Besides the handler's error, Do returns:
//   - An error that wraps [ErrGone] if this member does not own id under that epoch, or the
//     activation is stopping. Pass that on, so that the requester looks up the owner again.
//   - An error that wraps [ErrBusy] if the kind is [Kind.Serial] and the request could not wait
//     for its turn. If it would wait for its own caller, the error is [ErrDeadlock].
//   - An error that wraps [ErrNoSuchIdentity] if the request waited for [Kind.Activate], and that
//     returned it.
//   - A [*PanicError] if the handler panics. The activation then stops, as a crash.
//
// The error matches ErrGone or ErrBusy only if the handler was not started, so a retry is safe. If
// the handler itself returns one of them, for example from a nested [Client.Reach], Do hides that
// from [errors.Is].
func (m *Member) Do(
	ctx context.Context,
	id placement.Identity,
	epoch placement.Epoch,
	handler func(ctx context.Context, a *Activation) error,
) (err error) {
	a, err := m.activationFor(ctx, id, epoch)
	if err != nil {
		return err
	}
	if m.config.HandOver != 0 {
		a.uses.add(m.config.Now())
	}
	m.busy.Observe(id)
	m.loop.requestCounts.Observe(a.Identity) // id may refer to the memory of a request
	return a.serve(newRequest(ctx, a, modeCall), handler)
}

// Subscribe is like [Member.Do], for a handler that serves a stream for as long as the activation
// lasts. Its ctx is canceled as soon as the activation begins to stop, with the stop's cause, and
// the handler must then return. The stop waits for that. An activation with a subscriber is never
// idle or evicted.
//
// A subscriber takes no turn of a [Kind.Serial] kind, so it runs concurrently with other handlers.
// It must use the activation's state only inside [Activation.Do].
func (m *Member) Subscribe(
	ctx context.Context,
	id placement.Identity,
	epoch placement.Epoch,
	handler func(ctx context.Context, a *Activation) error,
) error {
	a, err := m.activationFor(ctx, id, epoch)
	if err != nil {
		return err
	}
	return a.serve(newRequest(ctx, a, modeSubscriber), handler)
}

// ownerLookupTimeout limits the lookup for a request that finds no activation. The requester
// retries after ErrGone, so it need not cover an election. It must be well below the second after
// which a router may abort a request whose placement was released.
const ownerLookupTimeout = 750 * time.Millisecond

// activationFor returns the confirmed activation that a request is for, and starts it if necessary.
// Every error wraps ErrGone or ErrNoSuchIdentity.
func (m *Member) activationFor(ctx context.Context, id placement.Identity, epoch placement.Epoch) (*Activation, error) {
	a := m.current(id)
	if a != nil && a.state() != stateStarting && epoch <= a.Epoch {
		return m.awaitConfirmation(ctx, a, epoch)
	}
	var err error
	var proof *leaderLookup
	p := Placement{Identity: id}
	if a != nil && epoch <= a.Epoch {
		p.Epoch = a.Epoch // Kind.Activate is running
	} else if p.Epoch, proof, err = m.lookUpOwnEpoch(ctx, id); err != nil {
		return nil, goneError(m.config.Name, id, err)
	}
	if epoch != 0 && p.Epoch != epoch {
		return nil, m.wrongEpoch(id, p.Epoch, epoch)
	}
	a, err = m.activatePlacement(ctx, p, proof)
	if errors.Is(err, ErrNoSuchIdentity) {
		return nil, err
	}
	if err != nil {
		return nil, goneError(m.config.Name, id, err)
	}
	return m.awaitConfirmation(ctx, a, epoch)
}

// errNotActive is why a member that does not own an identity rejects its requests.
var errNotActive = errors.New("it is not active there")

// lookUpOwnEpoch returns the epoch under which id is settled on the current incarnation. It prefers
// the leader, because a follower may not know yet that a new placement is committed. proof is nil if
// another server has responded.
func (m *Member) lookUpOwnEpoch(ctx context.Context, id placement.Identity) (_ placement.Epoch, proof *leaderLookup, _ error) {
	ends := m.endedEpochs.Load()
	s := m.State()
	if _, hosted := m.config.Kinds[id.Kind]; !hosted || s.LeaseLeft <= 0 || id.Validate() != nil {
		return 0, nil, errNotActive
	}
	resp, err := m.client.lookUpAtLeader(ctx, id, ownerLookupTimeout)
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

// Active returns the activation of id if it is running on this member, and may act right now. Otherwise the error
// wraps [ErrGone]. An epoch of zero matches any epoch. The call counts as a request for [Kind.IdleTimeout].
//
// Unlike [Member.Do], Active makes no call to the cluster and starts no activation. It blocks only while the
// activation waits for the cluster's confirmation, because a requester can see the settled placement a few
// milliseconds before the member does.
//
// Only read from the result, and make changes in Do. A graceful stop does not wait for the caller of Active, so
// the next owner could load the state before the caller has written it.
func (p privateMember) Active(ctx context.Context, id placement.Identity, epoch placement.Epoch) (*Activation, error) {
	m := p.m
	a := m.current(id)
	if a == nil || a.state() == stateStarting {
		return nil, &notActiveError{id, m.config.Name}
	}
	a, err := m.awaitConfirmation(ctx, a, epoch)
	if err != nil {
		return nil, err
	}
	a.kind.recent.touch(a)
	if err := a.stopCause(); err != nil {
		return nil, goneError(m.config.Name, id, err)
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
	if err := a.awaitConfirmation(ctx); err != nil {
		return nil, err
	}
	return a, nil
}

// notActiveError is formatted only on demand, because a router gets one for each request that it forwards.
type notActiveError struct {
	id     placement.Identity
	member placement.MemberID
}

func (e *notActiveError) Error() string {
	return fmt.Sprintf("%v: %v is not active on %s", ErrGone, e.id, e.member)
}

func (e *notActiveError) Unwrap() error { return ErrGone }

func (m *Member) wrongEpoch(id placement.Identity, actual, requested placement.Epoch) error {
	return fmt.Errorf("%w: %v is active on %s under epoch %d, not %d", ErrGone, id, m.config.Name, actual, requested)
}

// errPlacementEnded indicates that the placement ended after it was looked up, so the identity can
// be placed again.
var errPlacementEnded = errors.New("the placement has ended")

// activatePlacement returns the activation for a placement that names this member, and starts it if
// necessary. proof may be nil.
func (m *Member) activatePlacement(ctx context.Context, p Placement, proof *leaderLookup) (*Activation, error) {
	w := make(chan activationResult, 1)
	m.post(func() { m.table.activateOnDemand(p, waiter{w, p.Epoch}, proof) })
	select {
	case x := <-w:
		return x.activation, x.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case <-m.ctx.Done():
		return nil, ErrClosed
	}
}
