package sqlstate

import (
	"context"
	"database/sql"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/outcome"
)

// This file decides what follows a failed attempt: a retry, and the end of the idle connections.

const (
	// retryTimeout is how long a statement is retried.
	retryTimeout = 5 * time.Second
	// conflictBackoffMax is short, because SQLite keeps no queue for its lock.
	conflictBackoffMax = 10 * time.Millisecond

	// resendsMax is how often a statement is sent again after a broken connection. The backoff starts at
	// resendBackoff and doubles, so all resends take about a second.
	resendsMax    = 8
	resendBackoff = 3 * time.Millisecond
	// unmanagedResendsMax applies if the idle connections cannot be closed. After a restart of the
	// database, a statement may then meet each of them.
	unmanagedResendsMax = 64
	unmanagedBackoffMax = 40 * time.Millisecond

	// readOnlyResendsMax allows for a read-only connection that was in use during the first discard.
	readOnlyResendsMax = 2
	// readOnlyPause is how long a read-only error is final after new connections have had it too.
	// Otherwise each write would reconnect for as long as the database is read-only.
	readOnlyPause = 250 * time.Millisecond

	// stallMin is how long a canceled attempt must have waited to suggest a failover.
	stallMin = time.Second
)

// retrier holds the failures of one statement.
type retrier struct {
	db    *database
	begin time.Time

	resends, readOnlyResends int
}

// backoff reports whether to retry after an attempt that began at the given time, and how soon.
func (r *retrier) backoff(err error, attemptBegin time.Time) (wait time.Duration, retry bool) {
	switch {
	case r.db.suspectsSwitchover(err):
		wait, retry = r.afterReadOnly(attemptBegin)
	case isBroken(err):
		wait, retry = r.afterBroken(attemptBegin)
	case outcome.IsConflict(err):
		wait, retry = rand.N(conflictBackoffMax), true
	}
	return wait, retry && time.Since(r.begin) < retryTimeout
}

func (r *retrier) afterReadOnly(attemptBegin time.Time) (wait time.Duration, retry bool) {
	if r.readOnlyResends == readOnlyResendsMax {
		r.db.readOnlyAt.Store(new(time.Now()))
		return 0, false
	}
	r.readOnlyResends++
	r.db.discardIdle(attemptBegin)
	return withJitter(resendBackoff << r.readOnlyResends), true
}

func (r *retrier) afterBroken(attemptBegin time.Time) (wait time.Duration, retry bool) {
	wait = resendBackoff << min(r.resends, resendsMax)
	r.resends++
	if r.db.closeIdle == nil {
		return withJitter(min(wait, unmanagedBackoffMax)), r.resends <= unmanagedResendsMax
	}
	if r.resends > 1 { // one broken connection says little about the others
		r.db.discardIdle(attemptBegin)
	}
	return withJitter(wait), r.resends <= resendsMax
}

func withJitter(d time.Duration) time.Duration { return d + rand.N(d/2) }

// isBroken reports whether an attempt has lost its connection, and may have had an effect.
func isBroken(err error) bool {
	isFinal := errors.Is(err, lookupclient.ErrNotWritten) || errors.Is(err, sql.ErrNoRows)
	return !isFinal && outcome.IsDisconnect(err)
}

// hasStalled reports whether ctx has ended an attempt that got no response. A claim has no deadline:
// the cluster cancels it.
func hasStalled(ctx context.Context, begin time.Time) bool {
	if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
		return begin.Before(deadline)
	}
	return ctx.Err() != nil && time.Since(begin) >= stallMin
}

// suspectsSwitchover reports whether err is from a read-only connection, and a new one may be able to write.
func (db *database) suspectsSwitchover(err error) bool {
	if db.closeIdle == nil || !outcome.IsReadOnly(err) {
		return false
	}
	confirmed := db.readOnlyAt.Load()
	return confirmed == nil || time.Since(*confirmed) >= readOnlyPause
}

// discardIdle closes the idle connections, which probably lead to the same server as a failed attempt's.
// If that has happened since the attempt began, the idle connections are newer, and stay.
func (db *database) discardIdle(attemptBegin time.Time) {
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.closeIdle == nil || db.discardedAt.After(attemptBegin) {
		return
	}
	db.closeIdle()
	db.discardedAt = time.Now()
}
