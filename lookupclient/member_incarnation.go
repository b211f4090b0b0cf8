package lookupclient

import (
	"context"
	"sync/atomic"
	"time"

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
// It depends only on the clock.
func (l *incarnation) fence() { l.fenceEvery(fenceTick) }

// fenceEvery is like fence, but reads the clock at least once per tick.
func (l *incarnation) fenceEvery(tick time.Duration) {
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
