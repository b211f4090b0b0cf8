package sqlstate

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"

	"github.com/berth/berth/lookupclient/internal/ctxlog"
	"github.com/berth/berth/lookupclient/internal/sqlpool"
)

// This file gives each table a random ID. The members of a kind compare their IDs, and so notice if they use
// different databases.
//
// The ID is stored in a row of the table itself. So a copy of the table has the same ID, and no permission to
// alter tables is needed. That row is made so that nothing else disturbs it:
//
//   - Its name has no slash, so no identity has that name.
//   - Its value is not NULL, so a purge of empty rows keeps it.
//   - The ID is in the column version, because an application's trigger may set the value of each new row.

const (
	// selectID returns 0 instead of no row, for which pgx before v5.7.0 has an error of its own.
	selectID = `SELECT coalesce(max(version), 0) FROM berth_state WHERE identity = 'berth-table-id'`
	// insertID is a format for fmt.Sprintf, because the databases differ in their placeholders.
	insertID = `INSERT INTO berth_state (identity, epoch, version, value) VALUES ('berth-table-id', 0, %d, '{}')`
	// idMax is the largest integer that JavaScript holds exactly. The library for Node.js reads the same row.
	idMax = 1<<53 - 1
)

// ensureID returns the table's ID, and first inserts one if there is none. If the insert fails too, as on a
// read-only replica, ensureID logs a warning, and returns an empty ID.
func (t *table) ensureID(ctx context.Context, db *sqlpool.DB) (string, error) {
	var insertErr error
	id, err := sqlpool.QueryValue[int64](ctx, db, t.selectID)
	if err == nil && id == 0 {
		// If another process inserts an ID first, this insert fails, and the query reads the other ID.
		insertErr = db.Exec(ctx, fmt.Sprintf(t.insertID, 1+rand.Int64N(idMax)))
		id, err = sqlpool.QueryValue[int64](ctx, db, t.selectID)
	}
	if err != nil {
		return "", err
	}
	if id <= 0 {
		const message = "cannot give the table an ID, so a process with another database will not be noticed"
		ctxlog.From(ctx).Warn(message, "table", t.name, "error", insertErr)
		return "", nil
	}
	return strconv.FormatInt(id, 10), nil
}
