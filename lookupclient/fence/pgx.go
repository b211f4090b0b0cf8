package fence

import (
	"context"
	"fmt"

	"github.com/berth/berth/lookupclient/internal/outcome"
	"github.com/berth/berth/placement"
)

// PgxTx is the subset of pgx.Tx that [ClaimPgx] and [WritePgx] use. Tag is pgconn.CommandTag. The
// type parameters keep this package from importing pgx, and the compiler infers them.
type PgxTx[Tag any] interface {
	Exec(ctx context.Context, sql string, args ...any) (Tag, error)
	Commit(ctx context.Context) error
	Rollback(ctx context.Context) error
}

// PgxBeginner is the subset of *pgxpool.Pool and *pgx.Conn that [ClaimPgx] and [WritePgx] use.
type PgxBeginner[Tx any] interface {
	Begin(ctx context.Context) (Tx, error)
}

type commandTag interface{ RowsAffected() int64 }

// ClaimPgx is [ClaimSQL] for the native interface of github.com/jackc/pgx.
func ClaimPgx[Tx PgxTx[Tag], Tag commandTag](
	ctx context.Context, db PgxBeginner[Tx], resource string, token placement.Epoch, load func(tx Tx) error,
) error {
	return WritePgx(ctx, db, resource, token, load)
}

// WritePgx is [WriteSQL] for the native interface of github.com/jackc/pgx.
func WritePgx[Tx PgxTx[Tag], Tag commandTag](
	ctx context.Context, db PgxBeginner[Tx], resource string, token placement.Epoch, write func(tx Tx) error,
) error {
	rejected := outcome.Begin(ctx)
	tx, err := db.Begin(ctx)
	if err == nil {
		defer tx.Rollback(ctx) // does nothing after Commit; if it fails, pgx closes the connection
		_, err = tx.Exec(ctx, limitsSQL(ctx))
	}
	if err != nil {
		return rejected(fmt.Errorf("fence %.80q: %w", resource, err))
	}
	err = checkToken(resource, token, func() (int64, error) {
		tag, err := tx.Exec(ctx, FenceSQL, resource, int64(token))
		return tag.RowsAffected(), err
	})
	if err == nil {
		err = write(tx)
	}
	if err != nil {
		return rejected(err)
	}
	return commitError(resource, tx.Commit(ctx), rejected)
}
