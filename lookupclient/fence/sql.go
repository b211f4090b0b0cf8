package fence

import (
	"context"
	"database/sql"
	_ "embed"
	"errors"
	"fmt"
	"math"

	"github.com/berth/berth/lookupclient/internal/outcome"
	"github.com/berth/berth/placement"
)

// TableSQL creates the table that [FenceSQL] needs, unless it exists. It is one statement for both
// PostgreSQL and SQLite, and any number of processes may run it concurrently. With SQLite, set a
// busy timeout, as for any concurrent write.
//
//go:embed table.sql
var TableSQL string

// FenceSQL is the statement that checks a fencing token. Its comments describe how to use it. [SQL]
// runs it.
//
//go:embed fence.sql
var FenceSQL string

// Execer is the subset of *sql.Tx that [SQL] uses. A *sql.DB also implements it but gives no
// protection, because the check and the write must be in one transaction.
type Execer interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

// TokenMaxSQL is the largest token that fits in a BIGINT. A cluster that has been restored fewer
// than 32,768 times never issues a larger one.
const TokenMaxSQL = placement.Epoch(math.MaxInt64)

// SQL checks and records a token for a resource. Call it in the transaction, before the write, and
// roll back if it returns an error:
//   - a [*StaleError], without Newest, if the token is stale.
//   - [ErrNoToken] if the token is zero.
//   - another error if the token exceeds [TokenMaxSQL] or the database fails.
//
// Other checks for the same resource block until the transaction ends, even if its process is
// paused. Configure the database to abort such transactions (in PostgreSQL,
// idle_in_transaction_session_timeout), or use [WriteSQL], which does that.
func SQL(ctx context.Context, tx Execer, resource string, token placement.Epoch) error {
	return checkToken(resource, token, func() (int64, error) {
		result, err := tx.ExecContext(ctx, FenceSQL, resource, int64(token))
		if err != nil {
			return 0, err
		}
		return result.RowsAffected()
	})
}

// checkToken returns the errors of [SQL]. exec runs FenceSQL, and returns the affected rows.
func checkToken(resource string, token placement.Epoch, exec func() (int64, error)) error {
	if token == 0 {
		return ErrNoToken
	}
	if token > TokenMaxSQL {
		return fmt.Errorf("fence %.80q: token %d is larger than a BIGINT", resource, token)
	}
	n, err := exec()
	if err != nil {
		return fmt.Errorf("fence %.80q: %w", resource, err)
	}
	if n == 0 {
		return &StaleError{Resource: resource, Token: token}
	}
	return nil
}

// Beginner is the subset of *sql.DB and *sql.Conn that [ClaimSQL] and [WriteSQL] use.
type Beginner interface {
	BeginTx(ctx context.Context, opts *sql.TxOptions) (*sql.Tx, error)
}

// ClaimSQL records the token and calls load in one transaction. If it returns nil, load has seen
// every write with a smaller token that will ever succeed. Call it when an activation starts or a
// lock is acquired, and read only through tx.
//
// It returns the errors of [SQL] without calling load. If load returns an error, ClaimSQL rolls
// back and returns it, so load must handle [sql.ErrNoRows] for a new resource. After any error,
// discard what was loaded.
func ClaimSQL(ctx context.Context, db Beginner, resource string, token placement.Epoch, load func(tx *sql.Tx) error) error {
	return transact(ctx, db, resource, token, load)
}

// WriteSQL checks the token and calls write in one transaction. It returns the errors of [SQL]
// without calling write. If write returns an error, WriteSQL rolls back and returns it.
//
// If the commit fails, the write may have been applied. State in memory may then differ from the
// database, so load it again before the next write.
func WriteSQL(ctx context.Context, db Beginner, resource string, token placement.Epoch, write func(tx *sql.Tx) error) error {
	return transact(ctx, db, resource, token, write)
}

// transact runs f in a transaction that starts with the check. The check must come first: it waits
// for a writer that is in progress, so that f sees that writer's changes.
func transact(ctx context.Context, db Beginner, resource string, token placement.Epoch, f func(tx *sql.Tx) error) error {
	rejected := outcome.Begin(ctx)
	tx, err := db.BeginTx(ctx, nil)
	if err == nil {
		defer tx.Rollback() // does nothing after Commit
		_, err = tx.ExecContext(ctx, limitsSQL(ctx))
	}
	if err != nil {
		return rejected(fmt.Errorf("fence %.80q: %w", resource, err))
	}
	if err := SQL(ctx, tx, resource, token); err != nil {
		return rejected(err)
	}
	if err := f(tx); err != nil {
		return rejected(err)
	}
	return commitError(resource, tx.Commit(), rejected)
}

func commitError(resource string, err error, rejected func(error) error) error {
	if err == nil {
		return nil
	}
	err = fmt.Errorf("fence %.80q: commit: %w", resource, err)
	if outcome.IsRejection(err) {
		return rejected(err)
	}
	return err
}

// CheckUpdate interprets the result of an UPDATE that has the token in its WHERE clause. If the
// statement affected no row, the error wraps a [*StaleError]. Then, and if the database rejected the
// statement, it also wraps lookupclient.ErrNotWritten.
//
// The statement must have been sent only once. That holds for pgx and for a *sql.Conn, but a *sql.DB
// may retry. MySQL counts only rows that have changed, so there it must also increment a column.
func CheckUpdate(resource string, token placement.Epoch, rowsAffected int64, err error) error {
	switch {
	case err == nil && rowsAffected == 0:
		return fmt.Errorf("%w: %w, or the row was deleted", outcome.ErrNotWritten, &StaleError{Resource: resource, Token: token})
	case outcome.IsRejection(err) && !errors.Is(err, outcome.ErrNotWritten):
		return fmt.Errorf("%w: %w", outcome.ErrNotWritten, err)
	}
	return err
}
