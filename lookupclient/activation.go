package lookupclient

import (
	"container/list"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/lookupclient/internal/gate"
	"github.com/berth/berth/lookupclient/internal/leaseclock"
	"github.com/berth/berth/placement"
)

// Reasons why an activation ends, as returned by [context.Cause] for its context.
var (
	// ErrLeaseLost indicates that the member or session could not renew its lease in time. From now
	// on, another member may own the identity, or another session may hold the lock.
	ErrLeaseLost = leaseclock.ErrLost
	// ErrStopRequested indicates that the cluster asked the member to release the identity.
	ErrStopRequested = errors.New("the cluster requested a stop")
	// ErrLeaving indicates that the member is leaving the cluster.
	ErrLeaving = errors.New("the member leaves")
	// ErrNotOwner indicates that the cluster rejected the confirmation, because it chose another
	// member in the meantime.
	ErrNotOwner = errors.New("another member was chosen")
	// ErrStopped indicates that the application called [Activation.Stop], or that [Kind.Run]
	// returned by itself. It wraps [ErrStopRequested].
	ErrStopped error = stoppedError{}
	// ErrIdle indicates that the activation had no request for [Kind.IdleTimeout].
	ErrIdle = errors.New("the activation was idle")
	// ErrEvicted indicates that the member had more activations than [Kind.MaxResident].
	ErrEvicted = errors.New("the activation was evicted")
	// ErrStopTimeout indicates that a handler or [Kind.Deactivate] ran past [Kind.StopTimeout].
	ErrStopTimeout = errors.New("the activation did not stop in time")
	// ErrHandlerTimeout indicates that a handler or [Kind.Alarm] ran past [Kind.HandlerTimeout]. It is
	// the cause of that handler's context, and of the activation's stop, if there is one.
	ErrHandlerTimeout = gate.ErrHandlerTimeout
)

type stoppedError struct{}

func (stoppedError) Error() string { return "the application stopped the activation" }
func (stoppedError) Unwrap() error { return ErrStopRequested }

// Activation is the running instance of one identity on the member that was chosen to own it.
type Activation struct {
	activationView //lint:ignore U1000 private.Of uses its promoted method

	// Identity is the activated identity, and Epoch is its fencing token. Send Epoch to every
	// resource that the activation changes. The resource must reject smaller epochs.
	Identity placement.Identity
	Epoch    placement.Epoch
	// Value is for the application, for example for a list of subscribers. For stored state, use
	// [State]. Set Value in [Kind.Activate]. After that, handlers and callbacks may read it.
	Value any

	kind  *hostedKind
	scope leaseclock.Scope
	gate  gate.Gate    // admits the requests, and gives them their turns
	alarm keyAlarm     // sets and calls the identity's alarm
	cell  anyStateCell // of the kind's State, if any

	// confirmed is nil until a request waits for the cluster to accept the confirmation. Its channel is
	// closed once the cluster has.
	confirmed    atomic.Pointer[chan struct{}]
	failure      atomic.Pointer[string]       // the error text of a crash
	recency      atomic.Pointer[list.Element] // its entry in kind.recent, if any
	jobDrainer   atomic.Pointer[jobDrainer]   // nil until the identity has a job or a message
	currentState atomic.Uint32                // an activationState; only the loop changes it
	owner        atomic.Bool                  // true from the confirmation until the release or a revocation
	kept         atomic.Bool                  // see Kept
	served       atomic.Bool                  // a handler has succeeded
	drainsJobs   atomic.Bool                  // a graceful stop lets no job start
	uses         recentUses                   // empty without MemberConfig.HandOver

	// These exempt the activation from the default Kind.IdleTimeout.
	livesInMemory atomic.Bool
	sockets       atomic.Int32 // upgraded connections, which may outlast their handlers

	// Owned by the member's loop.
	stopRequested bool          // a stop was requested, possibly before it became active
	running       bool          // Kind.Run has not returned
	superseded    bool          // the cluster has abandoned its epoch
	settled       bool          // it needs no confirmation: see leaderLookup
	activeSince   time.Duration // when it was confirmed, by the member's clock
	call          *activateCall // nil unless the loop waits for the result of Kind.Activate
	span          trace.Span    // covers the startup; nil afterwards, or without tracing
}

// Context returns a context that is canceled when the activation must stop acting. That happens at
// the latest when the member's lease expires by the local clock, even if the network is down.
// In a graceful stop, it happens when the last handler of [Member.Do] has returned.
// [context.Cause] returns the reason.
//
// Like [Activation.Check], the context's Err method reads the clock. After a process pause, its
// Done channel may close slightly later than Err reports the expiry.
//
// Work that uses this context may outlast its request, so the default of [Kind.IdleTimeout] no longer
// stops the activation. A handler should use its own context.
func (a *Activation) Context() context.Context {
	a.livesInMemory.Store(true)
	return a.scope.Context()
}

// Check returns nil if the activation may act right now, and otherwise the reason why not.
//
// An activation may not act before the cluster has confirmed it, because another member can be
// chosen while [Kind.Activate] is running. [Kind.Run] starts only after the confirmation.
//
// During a graceful stop, Check succeeds while handlers of [Member.Do] are running. It then fails,
// so that Run returns, and succeeds again during [Kind.Deactivate]. It fails if a handler or
// Deactivate runs past [Kind.StopTimeout].
//
// Check reads the clock, so it is accurate even just after a process pause, when the context has
// not been canceled yet. Call it right before each side effect. Between the check and the side
// effect, only the epoch protects the resource.
//
// After a lost lease, the failure of Check is final, whereas a late renewal can make
// [Activation.LeaseLeft] positive again.
func (a *Activation) Check() error {
	if a.state() == stateDeactivating && a.LeaseLeft() > 0 {
		return nil
	}
	if err := a.scope.Cause(); err != nil {
		a.warnIfDroppedByDefault()
		return err
	}
	if !a.owner.Load() {
		return errNotConfirmed
	}
	return nil
}

// Kept reports whether the identity is always-on (see [PlaceOptions.Keep]), so that the activation
// is never idle or evicted. An identity can become always-on while it runs.
func (a *Activation) Kept() bool { return a.kept.Load() }

// Stop begins a graceful stop, and returns without waiting for it. The activation admits no more
// requests, and the identity is released once the running handlers, [Kind.Run] and
// [Kind.Deactivate] have returned. A handler may call it. In [Kind.Activate], it makes the
// activation fail. Stop does nothing if the activation is stopping already.
//
// The identity's running jobs get their time to finish, like running handlers: see [HandleJob].
func (a *Activation) Stop() {
	a.spareJobs()
	a.requestStop(ErrStopped)
}

// requestStop stops the activation from any goroutine, including the loop's.
func (a *Activation) requestStop(cause error) {
	if a.stopCause() != nil {
		return
	}
	a.closeGate(cause)
	t := a.kind.table
	go t.host.post(func() { t.stopActivation(a, cause) })
}

// Stopping returns a channel that is closed when the activation begins to stop, for any reason. A
// handler of [Member.Do] that would otherwise run for long should return then.
//
// Work that waits for this channel may outlast its request, so the default of [Kind.IdleTimeout] no
// longer stops the activation.
func (a *Activation) Stopping() <-chan struct{} {
	a.livesInMemory.Store(true)
	return a.gate.Closing()
}

// stopCause returns why the activation admits no requests, or nil. It reads the clock.
func (a *Activation) stopCause() error {
	if cause := a.gate.Cause(); cause != nil {
		return cause
	}
	return a.scope.Cause()
}

// errNotConfirmed is returned by Check before the cluster has confirmed the activation.
var errNotConfirmed = errors.New("the cluster has not yet confirmed that this member owns the identity")

// confirmation returns a channel that is closed once the cluster has confirmed the activation.
func (a *Activation) confirmation() <-chan struct{} {
	if a.confirmed.Load() == nil {
		a.confirmed.CompareAndSwap(nil, new(make(chan struct{})))
	}
	return *a.confirmed.Load()
}

// wasConfirmed reports whether the cluster has ever confirmed the activation.
func (a *Activation) wasConfirmed() bool { return a.confirmed.Load() == &alwaysReady }

// confirm records that the cluster has confirmed the activation.
func (a *Activation) confirm() {
	a.owner.Store(true)
	if awaited := a.confirmed.Swap(&alwaysReady); awaited != nil {
		close(*awaited)
	}
}

// Fail marks the activation as crashed. It does not stop the activation: call it before
// [Activation.Stop], or before [Kind.Run] returns. Only the first error is kept. Fail does nothing
// if err is nil or the activation has already been asked to stop.
//
// The cluster counts crashes, together with failures of [Kind.Activate]. An identity that crashes
// repeatedly is blocked for up to 8s, during which [Client.Place] returns [ErrBlocked]. The count
// starts again if a handler of the activation had succeeded, or if it had run for 10s.
func (a *Activation) Fail(err error) {
	if err == nil || a.stopCause() != nil {
		return
	}
	text := err.Error()
	if a.failure.CompareAndSwap(nil, &text) {
		a.host().warnings.activationFailed(a.Identity, err)
	}
}

// LeaseLeft returns how long this member is certain to remain the only owner if the lease is not
// renewed. It stays positive during a graceful stop, so that handlers, [Kind.Run] and
// [Kind.Deactivate] can save state. It is zero before the confirmation, after the activation ends,
// and while a handler or Deactivate runs past [Kind.StopTimeout]. If such a handler returns before
// the member gives up on it, LeaseLeft is positive again during Deactivate.
func (a *Activation) LeaseLeft() time.Duration {
	if !a.owner.Load() {
		return 0
	}
	left := a.scope.Lease.Remaining()
	if !a.owner.Load() { // left may include a renewal that came after the revocation
		return 0
	}
	return left
}

// Deactivation tells [Kind.Deactivate] why and how an activation ends.
type Deactivation struct {
	// Cause is the first reason for the stop: [ErrStopRequested], [ErrLeaving], [ErrIdle],
	// [ErrEvicted], [ErrStopped], a [*PanicError], [ErrHandlerTimeout], [ErrNotOwner],
	// [ErrLeaseLost], or the reason why the member has stopped, such as [ErrClosed]. A panic or
	// ErrHandlerTimeout replaces an earlier reason. A lease that is lost during a stop shows only in
	// LeaseHeld, MaySave and Context.
	Cause error
	// MaySave reports whether Deactivate may save state: the lease is held, and no handler has
	// panicked or been stuck past [Kind.HandlerTimeout], which may have left a change half made. If
	// not, it must only free resources.
	MaySave bool
	// LeaseHeld reports whether this member still owned the identity when the call began. If so,
	// [Activation.Check] succeeds until Context is done. If not, another member may own the
	// identity already. It is also true after a panic, so decide by MaySave whether to save.
	LeaseHeld bool

	ctx context.Context
}

// Context returns the context for saving state. It is canceled if the lease is lost, and after
// [Kind.DeactivateTimeout]. If LeaseHeld is false, it is canceled already. The activation's own
// context is always canceled before Deactivate is called.
func (d Deactivation) Context() context.Context {
	if d.ctx == nil {
		return context.Background()
	}
	return d.ctx
}

// alwaysReady is a closed channel, so a receive from it never blocks.
var alwaysReady = func() chan struct{} { c := make(chan struct{}); close(c); return c }()
