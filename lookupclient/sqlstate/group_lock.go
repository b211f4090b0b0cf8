package sqlstate

import (
	"context"
	"fmt"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient/internal/sharedcall"
	"github.com/berth/berth/lookupclient/internal/sqlpool"
)

// This file decides what a row does with Options.GroupCommit if it meets a lock.
//
// At first it joins later groups, with backoff. If each such row waited in the database, a few would take
// all connections. But a lock that always has a queue goes only to a statement that waits. So after
// waitAfter, the row also waits between its attempts, on one connection that all States of a pool share.

const (
	lockedBackoffFirst, lockedBackoffMax = 5 * time.Millisecond, 250 * time.Millisecond
	waitAfter                            = 100 * time.Millisecond
	// lockTimeoutMin is that of the usual groups. lockTimeoutMax limits how long one lock that is never
	// released can hold up the rows that wait for others.
	lockTimeoutMin, lockTimeoutMax = 50 * time.Millisecond, 2 * time.Second
)

var waitLanes sqlpool.Shared[*sharedcall.Lane]

// waitLaneOf returns the lane of a pool's statements that wait for locks.
func waitLaneOf(db *sqlpool.DB) *sharedcall.Lane {
	return waitLanes.Get(db, func() *sharedcall.Lane { return &sharedcall.Lane{StallAfter: 2 * lockTimeoutMax} })
}

// applyWhenUnlocked retries until the row has got its locks, or its context is done.
func (q *changeQueue) applyWhenUnlocked(c *rowChange) (verdict, error) {
	for backoff := lockedBackoffFirst; ; backoff = min(2*backoff, lockedBackoffMax) {
		v, err := q.applyInGroup(c)
		if v != verdictLocked && v != verdictTimeout {
			return v, err
		}
		if c.lockedAt.IsZero() {
			c.lockedAt = time.Now()
		}
		if time.Since(c.lockedAt) >= waitAfter {
			// A rejection may be due to the wait, as with statement_timeout. If not, the next attempt gets it too.
			v, err := q.awaitLock(c, v)
			if isApplied := v == verdictChanged || v == verdictEmpty; isApplied || err != nil {
				return v, err
			}
		}
		// Rows that retry at the same instants share their statements.
		if !ctxtime.Wait(c.ctx, time.Until(time.Now().Truncate(backoff).Add(backoff))) {
			return v, fmt.Errorf("another transaction has locked the row: %w", c.ctx.Err())
		}
	}
}

// awaitLock makes one attempt that waits for the lock which has caused the last verdict.
func (q *changeQueue) awaitLock(c *rowChange, last verdict) (verdict, error) {
	if last == verdictTimeout {
		return q.waiters.Do(c.ctx, c)
	}
	// The lock is the row's own, and may be free at any moment. So the row queues behind no other.
	group := []*rowChange{c}
	timeout := lockTimeoutOf(c.ctx, group)
	if timeout < lockTimeoutMin {
		return last, nil
	}
	if !q.single.db.HasSpareConnection() { // the wait would hold up all rows that are not locked
		return last, nil
	}
	release, ok := q.waiters.Lane.TryHold()
	if !ok {
		return last, nil
	}
	defer release()
	return onlyVerdict(q.applyAll(c.ctx, groupStatement{withRowWait(q.statement), timeout}, group))
}

// awaitOtherLocks lets rows wait together, because a trigger usually takes the same lock for all.
func (q *changeQueue) awaitOtherLocks(ctx context.Context, group []*rowChange) ([]verdict, error) {
	timeout := max(lockTimeoutOf(ctx, group), lockTimeoutMin)
	return q.applyAll(ctx, groupStatement{q.statement, timeout}, group)
}

// lockTimeoutOf returns three times as long as the oldest row has been losing, such as 300 ms and then
// 1.5 s. The wait ends well before the deadline, at which its outcome would be unknown.
func lockTimeoutOf(ctx context.Context, group []*rowChange) time.Duration {
	var timeout time.Duration
	for _, c := range group {
		timeout = max(timeout, 3*time.Since(c.lockedAt))
	}
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	return min(timeout, lockTimeoutMax)
}
