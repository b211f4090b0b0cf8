package gate

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient/internal/lazyctx"
	"github.com/berth/berth/lookupclient/internal/route"
)

// Class is what a request is. It decides how the gate treats the request:
//
//	class       takes turns  restarts the idle time  continues after SpareJobs
//	Call        yes          yes                     no
//	Subscriber  no           yes                     no
//	Internal    yes          no                      no
//	Job         no           yes                     yes
//	JobWrite    yes          no                      yes
//	Delivery    no           only by RecordUse       no
//
// A request that takes no turns has no timeout either, and is canceled when the gate closes.
type Class uint8

const (
	Call       Class = iota // Member.Do
	Subscriber              // Member.Subscribe
	Internal                // Activation.Do, or Kind.Alarm
	Job                     // an attempt of a job
	JobWrite                // the turn in which a job or a delivery changes the identity's row
	Delivery                // an attempt to deliver the identity's messages
)

// TakesTurns reports whether the requests of the class run one at a time, if their kind is serial.
func (c Class) TakesTurns() bool { return c == Call || c == Internal || c == JobWrite }

func (c Class) isUse() bool        { return c == Call || c == Subscriber || c == Job }
func (c Class) isAttempt() bool    { return c == Job || c == Delivery }
func (c Class) belongsToJob() bool { return c == Job || c == JobWrite }

// Spec describes a request. The zero Spec is a plain call.
type Spec struct {
	Class    Class
	Observer Observer // may be nil
	Transfer Transfer // nil if no client can hold up the handler
	// SenderWait is how long the process that has forwarded the request waits for it, or zero if that is unknown.
	SenderWait time.Duration
	// TimeoutMin raises Config.HandlerTimeout for this request, unless that is zero.
	TimeoutMin time.Duration
}

// Observer lets a router learn what happens to its request. Its methods must not block.
type Observer interface {
	// Queued is called if the request has to wait for its turn, or for a stuck handler. It may be called twice.
	// ahead is how many others wait for the same. An error rejects the request.
	Queued(ahead int) error
	// Revoked is called if the member cancels the running handler, because the lease is lost or a
	// stop has timed out. It may be called repeatedly.
	Revoked()
}

// Transfer is the connection of a request whose client can hold up the handler. The gate uses it to end only that
// request, instead of its activation.
type Transfer interface {
	// WaitsForClient reports whether the request is a stream, or its client is why it has taken so long.
	WaitsForClient(limit time.Duration) bool
	// MayFinish reports whether a stop would give the request another [route.StreamGrace].
	MayFinish() bool
	// IsSteady reports whether the request has come closer to its end within the period. A stream has no end.
	IsSteady(period time.Duration) bool
	// Cut makes the handler's reads and writes fail within a second, even if that costs a user's whole
	// connection. Only this method may block.
	Cut()
}

// Request is one run of a handler. It is also the handler's context, which its creator must close.
type Request struct {
	lazyctx.Context
	owner Owner
	gate  *Gate

	class      Class
	observer   Observer
	transfer   Transfer
	senderWait time.Duration

	turnID  atomic.Uint64 // zero until the handler makes a call
	limit   time.Duration // of each turn; zero means none
	timeout *handlerTimer // set before the handler starts; nil without a limit

	turnState
}

// NewRequest returns a request for the gate of owner. The request is not part of the gate until it is admitted.
func NewRequest(ctx context.Context, owner Owner, spec Spec) *Request {
	r := &Request{
		owner: owner, gate: owner.Gate(),
		class: spec.Class, observer: spec.Observer, transfer: spec.Transfer, senderWait: spec.SenderWait,
	}
	r.Parent, r.Source = ctx, r
	if timeout := owner.Config().HandlerTimeout; timeout != 0 && spec.Class.TakesTurns() {
		r.limit = max(timeout, spec.TimeoutMin)
	}
	if spec.Class.isAttempt() {
		r.gate.hasRunBesideTurns.Store(true)
	}
	return r
}

// Class returns the class of r.
func (r *Request) Class() Class { return r.class }

// isSubscriber reports whether r runs outside the turns. The caller holds the gate's mutex.
func (r *Request) isSubscriber() bool { return !r.class.TakesTurns() || r.isParked }

// stopCause returns why the activation admits no requests, or nil. It reads the clock.
func (r *Request) stopCause() error {
	if cause := r.gate.Cause(); cause != nil {
		return cause
	}
	return r.owner.Scope().Cause()
}

// Derive implements [lazyctx.Source].
func (r *Request) Derive(parent context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	// The member's loop could be held up, so it must not be the one to report a lost lease.
	lease := r.owner.Scope().Lease.Context()
	stopWatch := context.AfterFunc(lease, func() { cancel(context.Cause(lease)) })
	return ctx, func(cause error) {
		stopWatch()
		cancel(cause)
	}
}

// Err reads the clock, like the Err method of an activation's context.
func (r *Request) Err() error {
	if lease := r.owner.Scope().Lease; lease.EndIfExpired() {
		r.Cancel(context.Cause(lease.Context()))
	}
	return r.Current(false).Err()
}

// A handler passes its context to the calls that it makes. These keys lead from such a context back to the
// innermost request of one gate.
type (
	callKey       struct{ gate *Gate } // a request that takes turns
	subscriberKey struct{ gate *Gate } // a request that takes none
	attemptKey    struct{ gate *Gate } // a Job or a Delivery
)

// Value implements [context.Context].
func (r *Request) Value(key any) any {
	if !r.class.TakesTurns() {
		// A subscriber holds no turn, and a stop cancels it. So no other request can be waiting for it, and it
		// adds nothing to the chain of callers.
		isOwnKey := key == subscriberKey{r.gate} || (r.class.isAttempt() && key == attemptKey{r.gate})
		if isOwnKey {
			return r
		}
		return r.Context.Value(key)
	}
	switch {
	case key == callKey{r.gate}:
		return r
	case key == route.ChainKey{} && !r.IsClosed():
		return append(slices.Clip(route.Chain(r.Parent)), r.owner.Epoch())
	case key == route.TurnsKey{} && r.IsClosed():
		return nil
	case key == route.TurnsKey{} && !r.owner.Config().Serial:
		return route.Turns(r.Parent)
	case key == route.TurnsKey{}:
		r.turnID.CompareAndSwap(0, rand.Uint64()|1)
		return append(slices.Clip(r.waitingTurns()), r.turnID.Load())
	}
	return r.Context.Value(key)
}

// waitingTurns returns the turns of other identities that cannot end before the turn of r does.
func (r *Request) waitingTurns() []uint64 {
	turns := route.Turns(r.Parent)
	// A call that is inside Turn.Share waits for r too. It has started, so it cannot be rejected. Its
	// callers count as those of r instead, so that a cycle ends by rejecting the call that r makes.
	if nested := r.gate.nestedBatch.Load(); nested != nil && nested != r {
		return slices.Concat(turns, route.Turns(nested.Parent))
	}
	return turns
}

// IsInSubscriber reports whether ctx comes from a request of this gate that takes no turns, directly or through
// requests that the subscriber has made.
func (g *Gate) IsInSubscriber(ctx context.Context) bool { return ctx.Value(subscriberKey{g}) != nil }

// IsBesideTurns reports whether ctx belongs to a job, a delivery or a parked handler. That code runs concurrently
// with the turns.
func (g *Gate) IsBesideTurns(ctx context.Context) bool {
	if !g.hasRunBesideTurns.Load() { // the usual write then needs neither the context nor the mutex
		return false
	}
	r, _ := ctx.Value(callKey{g}).(*Request)
	if r == nil {
		return ctx.Value(attemptKey{g}) != nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return r.isParked
}
