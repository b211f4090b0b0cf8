package sqlstate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/detach"
	"github.com/berth/berth/lookupclient/internal/outcome"
)

const (
	// retryTimeout is how long a statement is retried after conflicts and broken connections.
	retryTimeout = 5 * time.Second
	// retryBackoffMax is short, because SQLite keeps no queue for its lock.
	retryBackoffMax = 10 * time.Millisecond
	// resendsMax is how many broken connections one statement may meet. After a restart of the
	// database, all idle connections of a pool are broken.
	resendsMax = 64
)

// The parts of pgx that OpenPgx uses.
type (
	commandTag            interface{ RowsAffected() int64 }
	row                   interface{ Scan(dest ...any) error }
	pgxPool[Tag, Row any] interface {
		Exec(ctx context.Context, sql string, args ...any) (Tag, error)
		QueryRow(ctx context.Context, sql string, args ...any) Row
	}
)

// connection sends each statement at most once, so that its error tells whether it had an effect.
type connection struct {
	exec     func(ctx context.Context, query string, args ...any) (rowsAffected int64, err error)
	queryRow func(ctx context.Context, query string, args ...any) row
	close    func() error
}

// database runs statements through database/sql or pgx.
type database struct {
	connect func(ctx context.Context) (connection, error)
	std     *sql.DB // nil for pgx
	pool    *pool   // nil for pgx, and until the dialect is known
}

func standardDatabase(db *sql.DB) *database {
	connect := func(ctx context.Context) (connection, error) {
		conn, err := db.Conn(ctx) // the methods of db would resend after a broken connection
		if err != nil {
			return connection{}, err
		}
		return connection{
			exec: func(ctx context.Context, query string, args ...any) (int64, error) {
				result, err := conn.ExecContext(ctx, query, args...)
				if err != nil {
					return 0, err
				}
				return result.RowsAffected()
			},
			queryRow: func(ctx context.Context, query string, args ...any) row {
				return conn.QueryRowContext(ctx, query, args...)
			},
			close: conn.Close,
		}, nil
	}
	return &database{connect: connect, std: db}
}

func pgxDatabase[Tag commandTag, Row row](pool pgxPool[Tag, Row]) *database {
	c := connection{
		exec: func(ctx context.Context, query string, args ...any) (int64, error) {
			tag, err := pool.Exec(ctx, query, args...)
			return tag.RowsAffected(), err
		},
		queryRow: func(ctx context.Context, query string, args ...any) row { return pool.QueryRow(ctx, query, args...) },
		close:    func() error { return nil },
	}
	return &database{connect: func(context.Context) (connection, error) { return c, nil }}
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

// run calls statement, and repeats it after a conflict or a broken connection. The error wraps
// ErrNotWritten only if no call has had an effect. A call may outlive run, so it must pass its
// results only by returning them.
func run[T any](ctx context.Context, db *database, statement func(connection) (T, error)) (T, error) {
	var disconnect error // of the last call that may have had an effect
	resends := 0
	for begin := time.Now(); ; {
		v, err := runOnce(ctx, db, statement)
		isFinal := errors.Is(err, lookupclient.ErrNotWritten) || errors.Is(err, sql.ErrNoRows)
		isBroken := !isFinal && outcome.IsDisconnect(err)
		if isBroken {
			disconnect = err
			resends++
		}
		mayRetry := (isBroken || outcome.IsConflict(err)) && resends <= resendsMax && time.Since(begin) < retryTimeout
		if mayRetry && ctxtime.Wait(ctx, rand.N(retryBackoffMax)) {
			continue
		}
		switch {
		case err == nil || isBroken:
		case disconnect != nil:
			// err is not wrapped: it may be a rejection, which does not cover the earlier call.
			err = fmt.Errorf("%w; after a retry: %v", disconnect, err)
		case outcome.IsRejection(err) && !isFinal:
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
	var connected atomic.Bool
	v, err := detach.Call(ctx, 0, func() (T, error) {
		defer slot.release()
		c, err := db.connect(ctx)
		if err != nil {
			return zero, err
		}
		defer c.close()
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
	if ctx.Err() != nil {
		slot.abandon()
	}
	if !connected.Load() {
		return zero, notWritten(err)
	}
	if ctx.Err() != nil {
		db.pool.discardIdle(db.std)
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
