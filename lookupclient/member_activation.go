package lookupclient

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/placement"
)

// Reasons why an activation ends, as returned by [context.Cause] for its context.
var (
	// ErrLeaseLost indicates that the member or session could not renew its lease in time. From now
	// on, another member may own the identity, or another session may hold the lock.
	ErrLeaseLost = errors.New("the lease ran out")
	// ErrStopRequested indicates that the cluster asked the member to release the identity.
	ErrStopRequested = errors.New("the cluster requested a stop")
	// ErrLeaving indicates that the member is leaving the cluster.
	ErrLeaving = errors.New("the member leaves")
	// ErrNotOwner indicates that the cluster rejected the confirmation, because it chose another
	// member in the meantime.
	ErrNotOwner = errors.New("another member was chosen")
)

// Activation is the running instance of one identity on the member that was chosen to own it.
type Activation struct {
	// Identity is the activated identity, and Epoch is its fencing token. Send Epoch to every
	// resource that the activation changes. The resource must reject smaller epochs.
	Identity placement.Identity
	Epoch    placement.Epoch
	// Value is for the application, for example to hold the state that [Kind.Activate] loaded. Set
	// it in Kind.Activate. After that, [Kind.Run] and callers of [Member.Activation] may read it.
	Value any

	leaseScope
	failure atomic.Pointer[string] // the error text passed to Fail
	// confirmed is nil until a request waits for the cluster to accept the confirmation. It is
	// closed once the cluster has. The scope's mutex guards the field.
	confirmed chan struct{}
	ready     atomic.Bool // Kind.Activate has succeeded, so Member.Activation finds it
	owner     atomic.Bool // true from the confirmation until the release

	// Owned by the member's loop.
	state         activationState
	stopRequested bool       // a stop was requested, possibly before it became active
	span          trace.Span // covers the startup; nil afterwards, or without tracing
}

type activationState uint8

const (
	stateStarting   activationState = iota // Kind.Activate is running
	stateConfirming                        // reported as ready; waiting for the response
	stateActive                            // confirmed by the cluster
	stateStopping                          // context canceled; waiting for Kind.Run to return
)

// Context returns a context that is canceled when the activation must stop acting. That happens at
// the latest when the member's lease expires by the local clock, even if the network is down.
// [context.Cause] returns the reason.
//
// Like [Activation.Check], the context's Err method reads the clock. After a process pause, its
// Done channel may close slightly later than Err reports the expiry.
func (a *Activation) Context() context.Context { return a.context() }

// Check returns nil if the activation may act right now, and otherwise the reason why not.
//
// An activation may not act before the cluster has confirmed it, because another member can be
// chosen while [Kind.Activate] is running. [Kind.Run] starts only after the confirmation.
//
// Check reads the clock, so it is accurate even just after a process pause, when the context has
// not been canceled yet. Call it right before each side effect. Between the check and the side
// effect, only the epoch protects the resource.
func (a *Activation) Check() error {
	if err := a.endCause(); err != nil {
		return err
	}
	if !a.owner.Load() {
		return errNotConfirmed
	}
	return nil
}

// errNotConfirmed is returned by Check before the cluster has confirmed the activation.
var errNotConfirmed = errors.New("the cluster has not yet confirmed that this member owns the identity")

// confirmation returns a channel that is closed once the cluster has confirmed the activation.
func (a *Activation) confirmation() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.confirmed == nil {
		a.confirmed = make(chan struct{})
	}
	return a.confirmed
}

// confirm records that the cluster has confirmed the activation.
func (a *Activation) confirm() {
	a.owner.Store(true)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.confirmed != nil {
		close(a.confirmed)
	}
	a.confirmed = alwaysReady
}

// Fail marks the activation as crashed. Call it before [Kind.Run] returns. Only the first error is
// kept. Fail does nothing if err is nil or the activation has already been asked to stop.
//
// The cluster counts crashes, together with failures of [Kind.Activate]. An identity that crashes
// repeatedly is blocked for a growing period (see [placement.CrashBackoffMs]), during which
// [Client.Place] returns [ErrBlocked].
func (a *Activation) Fail(err error) {
	if err == nil || a.endCause() != nil {
		return
	}
	text := err.Error()
	a.failure.CompareAndSwap(nil, &text)
}

// LeaseLeft returns how long this member is certain to remain the only owner if the lease is not
// renewed. It stays positive after a stop request until [Kind.Run] returns, so the activation can
// use the time to save its state. It is zero before the confirmation and after the activation ends.
func (a *Activation) LeaseLeft() time.Duration {
	if !a.owner.Load() {
		return 0
	}
	return a.incarnation.remaining()
}
