package lookupclient

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/bootclock"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
)

// incarnation is the local view of the lease of a member incarnation or a lock session. It lasts as
// long as the lease is renewed in time. Once it has ended, it is never revived.
type incarnation struct {
	id          placement.Incarnation
	now         func() time.Duration
	requestedAt atomic.Int64 // when the current lease was requested, by the now clock
	expiry      atomic.Int64 // when it expires, by the now clock
	ctx         context.Context
	cancel      context.CancelCauseFunc
}

// newIncarnation returns an incarnation whose first lease was requested at requestedAt.
func newIncarnation(parent context.Context, inc placement.Incarnation, now func() time.Duration, requestedAt, ttl time.Duration) *incarnation {
	l := &incarnation{id: inc, now: now}
	l.requestedAt.Store(int64(requestedAt))
	l.expiry.Store(int64(lease.Keep(lease.Instant(requestedAt), ttl).Expiry))
	l.ctx, l.cancel = context.WithCancelCause(parent)
	return l
}

// remaining returns the time left on the lease. It returns zero if the clock is earlier than the
// request, because a clock that has jumped back cannot be trusted.
func (l *incarnation) remaining() time.Duration {
	if l.ctx.Err() != nil {
		return 0
	}
	// Load before reading the clock, or a renewal in between would look like a jump.
	requestedAt := time.Duration(l.requestedAt.Load())
	now := l.now()
	if now < requestedAt {
		return 0
	}
	return l.lease().Left(lease.Instant(now))
}

func (l *incarnation) lease() lease.Kept { return lease.Kept{Expiry: lease.Instant(l.expiry.Load())} }

// extend applies a renewal. The lease runs from the time of the request, not of the response. An
// incarnation that has ended is not extended.
func (l *incarnation) extend(requestedAt, ttl time.Duration) {
	if l.ctx.Err() != nil {
		return
	}
	if next := l.lease().Extend(lease.Instant(requestedAt), ttl); next != l.lease() {
		l.requestedAt.Store(int64(requestedAt))
		l.expiry.Store(int64(next.Expiry))
	}
}

// leaseContext is a context that ends with an incarnation. Its Err method reads the clock, so it is
// accurate even just after a process pause, before any timer has fired. Done closes only when Err
// or the fence goroutine notices the expiry.
type leaseContext struct {
	context.Context
	incarnation *incarnation
}

// Err cancels the incarnation if its lease has expired, then returns the context's error.
func (c *leaseContext) Err() error {
	if c.incarnation.remaining() <= 0 {
		c.incarnation.cancel(ErrLeaseLost)
	}
	return c.Context.Err()
}

// fenceTick bounds how long it takes to notice a clock jump, for example after a suspend.
const fenceTick = 50 * time.Millisecond

// fence cancels the incarnation when its lease expires, and returns when the incarnation has ended.
// It depends only on the clock, which it reads at least once per tick.
func (l *incarnation) fence(tick time.Duration) {
	for {
		left := l.remaining()
		if left <= 0 {
			l.cancel(ErrLeaseLost)
			return
		}
		select {
		case <-time.After(min(left, tick)):
		case <-l.ctx.Done():
			return
		}
	}
}

// leaseScope is the lifetime of an activation or a lock. It ends when it is canceled, or with its
// incarnation. It creates its context only on demand, because a context takes more memory than the
// rest of an idle activation.
type leaseScope struct {
	incarnation *incarnation
	mu          sync.Mutex            // serializes cancel and context
	cause       atomic.Pointer[error] // set by cancel, unless the incarnation ended first
	ctx         atomic.Pointer[scopeContext]
}

type scopeContext struct {
	leaseContext
	cancel context.CancelCauseFunc
}

// cancel ends the scope. Only the first cause is kept.
func (s *leaseScope) cancel(cause error) {
	if s.cause.Load() != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.incarnation.ctx.Err() == nil {
		first := cause // escapes to the heap only on this path
		s.cause.CompareAndSwap(nil, &first)
	}
	if c := s.ctx.Load(); c != nil {
		c.cancel(cause)
	}
}

// endCause returns why the scope has ended, or nil. It reads the clock.
func (s *leaseScope) endCause() error {
	if s.incarnation.remaining() <= 0 {
		s.incarnation.cancel(ErrLeaseLost)
	}
	if cause := s.cause.Load(); cause != nil {
		return *cause
	}
	return context.Cause(s.incarnation.ctx)
}

// context returns a context that ends with the scope.
func (s *leaseScope) context() context.Context {
	if c := s.ctx.Load(); c != nil {
		return &c.leaseContext
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Load() == nil {
		parent, cause := s.incarnation.ctx, s.cause.Load()
		if cause != nil {
			parent = context.WithoutCancel(parent) // its later cause must not replace this one
		}
		ctx, cancel := context.WithCancelCause(parent)
		if cause != nil {
			cancel(*cause)
		}
		s.ctx.Store(&scopeContext{leaseContext{ctx, s.incarnation}, cancel})
	}
	return &s.ctx.Load().leaseContext
}

// BootClock is the default clock for leases. It returns the time since an arbitrary point.
//
// On Linux it follows CLOCK_BOOTTIME, which is never set and keeps running while the machine is
// suspended, so a lease cannot outlive a suspension. Elsewhere it is the monotonic clock. If that
// clock stops during a suspension, a machine that hosts activations must not be suspended.
func BootClock() time.Duration { return bootclock.Now() }
