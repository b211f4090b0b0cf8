package sqlstate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"

	"github.com/berth/berth/lookupclient/internal/ctxlog"
	"github.com/berth/berth/lookupclient/internal/sqlpool"
)

// This file gives a table a random ID, by which processes notice that they have different databases.
//
// The ID is in a row, so a copy of the table keeps it, and no permission to alter tables is needed. That
// row's name has no slash, so it is no identity. Its value is not NULL, so a purge keeps it. The ID is its
// version, because an application's trigger may give each new row a value.

const (
	selectID = `SELECT version FROM berth_state WHERE identity = 'berth-table-id'`
	// insertID is a format, because the databases differ in their placeholders.
	insertID = `INSERT INTO berth_state (identity, epoch, version, value) VALUES ('berth-table-id', 0, %d, '{}')`
	// idMax keeps an ID exact in JavaScript.
	idMax = 1<<53 - 1
)

// ensureID returns the table's ID. That is empty if the table has none and accepts none, as on a replica.
func (t *table) ensureID(ctx context.Context, db *sqlpool.DB) (string, error) {
	var insertErr error
	id, err := sqlpool.QueryValue[int64](ctx, db, t.selectID)
	if errors.Is(err, sql.ErrNoRows) {
		insertErr = db.Exec(ctx, fmt.Sprintf(t.insertID, 1+rand.Int64N(idMax))) // another process may be first
		id, err = sqlpool.QueryValue[int64](ctx, db, t.selectID)
	}
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return "", err
	}
	if id <= 0 {
		const message = "cannot give the table an ID, so a process with another database will not be noticed"
		ctxlog.From(ctx).Warn(message, "table", t.name, "error", insertErr)
		return "", nil
	}
	return strconv.FormatInt(id, 10), nil
}
