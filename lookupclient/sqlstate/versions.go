package sqlstate

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/berth/berth/lookupclient/internal/sqlpool"
)

// This file reads how far rows have come, without a claim.

// versionRowsMax limits the rows of one statement.
const versionRowsMax = 500

// queryVersions returns the epoch and the version of each of the rows that exists. A replica may give the result.
func (t *table) queryVersions(ctx context.Context, c sqlpool.Conn, identities []string) (map[string]record, error) {
	query := t.queryVersionRows
	if t.isPageJSON {
		query = t.queryVersionsAsJSON
	}
	found := make(map[string]record, len(identities))
	for chunk := range slices.Chunk(identities, versionRowsMax) {
		if err := query(ctx, c, chunk, found); err != nil {
			return nil, err
		}
	}
	return found, nil
}

func (t *table) queryVersionsAsJSON(ctx context.Context, c sqlpool.Conn, identities []string, found map[string]record) error {
	input, _ := json.Marshal(identities) // strings cannot fail
	var text string
	if err := c.QueryRow(ctx, t.versions, string(input)).Scan(&text); err != nil {
		return err
	}
	var rows []groupRow
	err := json.Unmarshal([]byte(text), &rows)
	for _, r := range rows {
		found[r.Identity] = record{epoch: r.Epoch, version: r.Version}
	}
	return err
}

func (t *table) queryVersionRows(ctx context.Context, c sqlpool.Conn, identities []string, found map[string]record) error {
	args := make([]any, len(identities))
	for i, identity := range identities {
		args[i] = identity
	}
	rows, err := c.Query(ctx, fmt.Sprintf(t.versions, strings.Repeat(", ?", len(args)-1)), args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		var identity string
		var r record
		if err := rows.Scan(&identity, &r.epoch, &r.version); err != nil {
			return err
		}
		found[identity] = r
	}
	return rows.Err()
}

// queryPrimary reads a row with a lock. A replica refuses that, and a proxy sends it to the primary. So the result
// lacks no commit that the database still has.
func (t *table) queryPrimary(ctx context.Context, c sqlpool.Conn, identity string) (_ record, exists bool, _ error) {
	return scanRecord(c.QueryRow(ctx, t.loadFromPrimary, identity))
}

// scanRecord reads the result of a load. For a missing row, that is either no row or a row of NULL.
func scanRecord(result row) (r record, exists bool, _ error) {
	var epoch, version sql.NullInt64
	if err := result.Scan(&epoch, &version, &r.value); err != nil && !errors.Is(err, sql.ErrNoRows) {
		return r, false, err
	}
	r.epoch, r.version = epoch.Int64, version.Int64
	return r, epoch.Valid, nil
}
