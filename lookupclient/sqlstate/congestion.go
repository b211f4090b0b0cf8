package sqlstate

import (
	"context"
	"sync/atomic"
	"time"
)

// congestion keeps a pool useful if its queue is as long as the statements' timeout.
//
// In the order of arrival, each statement would get its turn just before its deadline. It would be
// canceled, which costs its connection, and none would succeed. So if one statement has wasted its
// turn in that way, the others that are late at that moment go to the end of the queue. Without such a
// timeout, the order never changes.
//
// The zero value is ready for use, and is safe for concurrent use.
type congestion struct {
	wastedAt atomic.Pointer[time.Time] // of the last timeout after a late turn
}

// isLate reports whether a statement has used three quarters of its time at the given moment. The rest
// should suffice to open a connection and to commit, even on a busy machine.
func isLate(ctx context.Context, queuedAt, moment time.Time) bool {
	deadline, hasDeadline := ctx.Deadline()
	if !hasDeadline || !moment.After(queuedAt) {
		return false
	}
	return deadline.Sub(moment) < deadline.Sub(queuedAt)/4
}

// recordFailure records the failure of an attempt that has had its turn.
func (c *congestion) recordFailure(ctx context.Context, queuedAt time.Time, a attempt) {
	turnAt := a.begin
	if !a.connectedAt.IsZero() { // it may also have waited in the driver's pool
		turnAt = a.connectedAt
	}
	now := time.Now()
	deadline, _ := ctx.Deadline()
	if isLate(ctx, queuedAt, turnAt) && !now.Before(deadline) {
		c.wastedAt.Store(&now)
	}
}

// mustRequeue reports whether a statement that has reached the front of the queue goes to its end.
// If no other waits, that costs it no time.
func (c *congestion) mustRequeue(ctx context.Context, queuedAt time.Time) bool {
	wastedAt := c.wastedAt.Load()
	return wastedAt != nil && isLate(ctx, queuedAt, *wastedAt)
}
