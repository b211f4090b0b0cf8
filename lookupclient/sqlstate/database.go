package sqlstate

import (
	"context"
	"database/sql"
	"math/rand/v2"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient/internal/outcome"
)

const (
	// conflictTimeout is how long a statement is retried after conflicts with other statements.
	conflictTimeout = 5 * time.Second
	// conflictBackoffMax is short, because SQLite keeps no queue for its lock.
	conflictBackoffMax = 10 * time.Millisecond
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

// database runs statements through database/sql or pgx.
type database struct {
	// execOnce never resends a statement: the second result would hide the outcome of the first.
	execOnce  func(ctx context.Context, query string, args []any) (rowsAffected int64, err error)
	queryRow  func(ctx context.Context, query string, args []any) row
	unlimited bool          // the pool has no limit of connections
	slots     chan struct{} // has an element for each statement in flight; nil means no limit
}

func standardDatabase(db *sql.DB) *database {
	return &database{
		unlimited: db.Stats().MaxOpenConnections == 0,
		execOnce: func(ctx context.Context, query string, args []any) (int64, error) {
			conn, err := db.Conn(ctx) // db.ExecContext would retry after a broken connection
			if err != nil {
				return 0, notWritten(err)
			}
			defer conn.Close()
			result, err := conn.ExecContext(ctx, query, args...)
			if err != nil {
				return 0, err
			}
			return result.RowsAffected()
		},
		queryRow: func(ctx context.Context, query string, args []any) row {
			return db.QueryRowContext(ctx, query, args...)
		},
	}
}

func pgxDatabase[Tag commandTag, Row row](pool pgxPool[Tag, Row]) *database {
	return &database{
		execOnce: func(ctx context.Context, query string, args []any) (int64, error) {
			tag, err := pool.Exec(ctx, query, args...)
			return tag.RowsAffected(), err
		},
		queryRow: func(ctx context.Context, query string, args []any) row { return pool.QueryRow(ctx, query, args...) },
	}
}

func (db *database) exec(ctx context.Context, query string, args ...any) (rowsAffected int64, err error) {
	err = db.run(ctx, func() error {
		rowsAffected, err = db.execOnce(ctx, query, args)
		return err
	})
	return rowsAffected, err
}

func (db *database) query(ctx context.Context, query string, args []any, results ...any) error {
	return db.run(ctx, func() error { return db.queryRow(ctx, query, args).Scan(results...) })
}

// run waits for a slot, and calls statement until it meets no conflict.
func (db *database) run(ctx context.Context, statement func() error) error {
	if db.slots != nil {
		select {
		case db.slots <- struct{}{}:
			defer func() { <-db.slots }()
		case <-ctx.Done():
			return notWritten(ctx.Err())
		}
	}
	for begin := time.Now(); ; {
		err := statement()
		retry := outcome.IsConflict(err) && time.Since(begin) < conflictTimeout
		if !retry || !ctxtime.Wait(ctx, rand.N(conflictBackoffMax)) {
			return err
		}
	}
}
