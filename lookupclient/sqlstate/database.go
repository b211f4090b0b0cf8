package sqlstate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/detach"
	"github.com/berth/berth/lookupclient/internal/outcome"
)

// cancelGrace is how long a server has to end a canceled statement, before its connection is given up.
const cancelGrace = 100 * time.Millisecond

// connection sends each statement at most once, so that its error tells whether it had an effect.
type connection struct {
	exec     func(ctx context.Context, query string, args ...any) (rowsAffected int64, err error)
	queryRow func(ctx context.Context, query string, args ...any) row
	release  func(reusable bool)
}

// database runs statements through database/sql or pgx.
type database struct {
	connect func(ctx context.Context) (connection, error)
	std     *sql.DB // nil for pgx
	pool    *pool   // nil for pgx, and until the dialect is known
	// closeIdle closes the idle connections. It is nil if they must stay, or the pool cannot do that.
	closeIdle func()

	readOnlyAt  atomic.Pointer[time.Time] // when a new connection was last read-only
	mu          sync.Mutex
	discardedAt time.Time // of the last call of closeIdle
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
		v, err := runOnce(ctx, db, statement)
		if isBroken(err) {
			disconnect = err
		}
		if wait, retry := retrier.backoff(err, begin); retry && ctxtime.Wait(ctx, wait) {
			continue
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
func runOnce[T any](ctx context.Context, db *database, statement func(connection) (T, error)) (T, error) {
	var zero T
	slot, err := db.pool.acquire(ctx)
	if err != nil {
		return zero, notWritten(err)
	}
	begin := time.Now()
	var connected atomic.Bool
	v, err := detach.Call(ctx, 0, func() (_ T, err error) {
		defer slot.release()
		c, err := db.connect(ctx)
		if err != nil {
			return zero, err
		}
		defer func() { c.release(!db.suspectsSwitchover(err)) }()
		// In this order, no statement is sent after the caller has seen connected as false.
		connected.Store(true)
		if err := ctx.Err(); err != nil {
			return zero, notWritten(err)
		}
		return statement(c)
	})
	if err == nil {
		return v, nil
	}
	// After a silent failover, each idle connection would cost another timeout. connect can be what
	// hangs, because pgx pings a connection before it hands it out.
	if hasStalled(ctx, begin) {
		db.discardIdle(begin)
	}
	if ctx.Err() != nil {
		slot.abandon()
	}
	if !connected.Load() {
		return zero, notWritten(err)
	}
	return zero, err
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
