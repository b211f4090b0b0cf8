package sqlstate

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/detach"
	"github.com/berth/berth/lookupclient/internal/outcome"
)

// probeHold is how long a probe keeps the idle connections, so that the pool begins to open a new one.
const probeHold = 5 * time.Millisecond

// connection sends each statement at most once, so that its error tells whether it had an effect.
type connection struct {
	exec     func(ctx context.Context, query string, args ...any) (rowsAffected int64, err error)
	queryRow func(ctx context.Context, query string, args ...any) row
	release  func(reusable bool)
	// recordCommit is for a caller of queryRow whose statement has changed a row. exec calls it itself.
	recordCommit func()
}

// database runs statements through database/sql or pgx.
type database struct {
	connect  func(ctx context.Context) (connection, error)
	std      *sql.DB  // nil for pgx
	pool     *pool    // nil for pgx, and until the dialect is known
	idle     idlePool // nil if the idle connections must stay, or the pool cannot close them
	recovery *recovery
}

// exec runs a statement that is safe to repeat.
func (db *database) exec(ctx context.Context, query string, args ...any) error {
	_, err := run(ctx, db, func(c connection) (int64, error) { return c.exec(ctx, query, args...) })
	return err
}

// queryValue runs a query for one value.
func queryValue[T any](ctx context.Context, db *database, query string) (T, error) {
	return run(ctx, db, func(c connection) (v T, err error) {
		err = c.queryRow(ctx, query).Scan(&v)
		return v, err
	})
}

// run calls statement, and repeats it as long as a retrier allows. The error wraps
// ErrNotWritten only if no call has had an effect. A call may outlive run, so it must pass its
// results only by returning them.
func run[T any](ctx context.Context, db *database, statement func(connection) (T, error)) (T, error) {
	var disconnect error // of the last call that may have had an effect
	retrier := retrier{db: db, begin: time.Now()}
	for {
		begin := time.Now()
		v, err := runOnce(ctx, &retrier, statement)
		if isBroken(err) {
			disconnect = err
		}
		if wait, retry := retrier.backoff(err, begin); retry && ctxtime.Wait(ctx, wait) {
			continue
		}
		if retrier.remedy == remedyProbe {
			db.recovery.endProbe()
		}
		switch {
		case err == nil || isBroken(err):
		case disconnect != nil:
			// err is not wrapped: it may be a rejection, which does not cover the earlier call.
			err = fmt.Errorf("%w; after a retry: %v", disconnect, err)
		case outcome.IsRejection(err) && !errors.Is(err, lookupclient.ErrNotWritten):
			err = notWritten(err)
		}
		return v, err
	}
}

// runOnce calls statement on a connection. It returns when ctx is done, whatever the driver does.
func runOnce[T any](ctx context.Context, r *retrier, statement func(connection) (T, error)) (T, error) {
	var zero T
	db := r.db
	queuedAt := time.Now()
	slot, err := db.awaitSlot(ctx, queuedAt)
	if err != nil {
		return zero, notWritten(err)
	}
	connect := db.connect
	if r.remedy == remedyProbe {
		connect = db.connectNew
		defer db.recovery.endProbe()
	}
	a := attempt{begin: time.Now(), mayPing: db.idle != nil && db.idle.countIdle() > 0}
	// The call may outlive runOnce, so it shares only these two.
	var connectedAt atomic.Pointer[time.Time]
	var chosen atomic.Int32
	previous, replacements := r.remedy, r.replacements
	v, err := detach.Call(ctx, 0, func() (_ T, err error) {
		defer slot.release()
		c, err := connect(ctx)
		if err != nil {
			return zero, err
		}
		defer func() {
			next := remedyNone
			if db.idle != nil && outcome.IsReadOnly(err) {
				next = db.recovery.chooseRemedy(previous, replacements)
			}
			chosen.Store(int32(next))
			c.release(!next.closesConnection())
		}()
		// In this order, no statement is sent after the caller has seen connectedAt as nil.
		now := time.Now()
		connectedAt.Store(&now)
		if err := ctx.Err(); err != nil {
			return zero, notWritten(err)
		}
		return statement(db.watchCommits(ctx, c, now))
	})
	r.remedy = remedy(chosen.Load())
	if at := connectedAt.Load(); at != nil {
		a.connectedAt = *at
	}
	if err == nil {
		db.recovery.recordSuccess(a.connectedAt)
		return v, nil
	}
	if hadTurn := slot != nil || !a.connectedAt.IsZero(); hadTurn {
		turnAt := cmp.Or(a.connectedAt, a.begin)
		db.recovery.congestion.recordFailure(ctx, queuedAt, turnAt, db.recovery.hasSucceededSince(turnAt))
	}
	db.discardIdleIfStalled(ctx, a)
	if ctx.Err() != nil {
		slot.abandon()
	}
	if a.connectedAt.IsZero() {
		return zero, notWritten(err)
	}
	return zero, err
}

// awaitSlot waits in the pool's queue, and once more if it is congested.
func (db *database) awaitSlot(ctx context.Context, queuedAt time.Time) (*slot, error) {
	slot, err := db.pool.acquire(ctx)
	if err != nil || !db.recovery.congestion.mustRequeue(ctx, queuedAt) {
		return slot, err
	}
	slot.release()
	return db.pool.acquire(ctx)
}

// watchCommits returns a connection that reports its commits to the recovery.
func (db *database) watchCommits(ctx context.Context, c connection, connectedAt time.Time) connection {
	recordCommit := func() {
		if ctx.Err() == nil { // a canceled wait for a synchronous standby also ends with success
			db.recovery.recordCommit(connectedAt)
		}
	}
	exec := c.exec
	c.recordCommit = recordCommit
	c.exec = func(ctx context.Context, query string, args ...any) (int64, error) {
		rows, err := exec(ctx, query, args...)
		if err == nil && rows > 0 {
			recordCommit()
		}
		return rows, err
	}
	return c
}

// connectNew makes the pool open a connection, and leaves the idle ones open. A pool does so only if
// none is idle, so connectNew takes those for a moment. If the pool is busy, the new connection may go
// to another statement, whose commit serves as well.
func (db *database) connectNew(ctx context.Context) (connection, error) {
	held := make(chan connection, db.idle.countIdle())
	releaseHeld := func() {
		for {
			select {
			case c := <-held:
				c.release(true)
			default:
				return
			}
		}
	}
	defer releaseHeld()
	// The timer also ends a wait for a connection that the application has taken meanwhile.
	timer := time.AfterFunc(probeBackoffMin, releaseHeld)
	defer timer.Stop()
	for range cap(held) {
		if db.idle.countIdle() == 0 {
			break
		}
		timer.Reset(probeBackoffMin)
		c, err := db.connect(ctx)
		if err != nil {
			return connection{}, err
		}
		held <- c
	}
	timer.Reset(probeHold)
	return db.connect(ctx)
}

// discardIdleIfStalled closes the idle connections if the end of ctx suggests a silent failover.
func (db *database) discardIdleIfStalled(ctx context.Context, a attempt) {
	if hasStalled(ctx, a.begin) && db.recovery.suspectsIdle(a) {
		db.discardIdle(a.begin)
	}
}

func (db *database) discardIdle(attemptBegin time.Time) {
	db.recovery.discardIdle(db.idle, attemptBegin)
}

// notWritten returns an error that matches both err and ErrNotWritten.
func notWritten(err error) error { return notWrittenError{err} }

// notWrittenError wraps only its cause, so that package outcome still finds a conflict in it.
type notWrittenError struct{ cause error }

func (e notWrittenError) Error() string {
	return fmt.Sprintf("%v: %v", lookupclient.ErrNotWritten, e.cause)
}
func (e notWrittenError) Is(target error) bool { return target == lookupclient.ErrNotWritten }
func (e notWrittenError) Unwrap() error        { return e.cause }
