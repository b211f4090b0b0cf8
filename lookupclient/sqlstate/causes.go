package sqlstate

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/lookupclient/fence"
	"github.com/berth/berth/lookupclient/internal/sqlpool"
	"github.com/berth/berth/placement"
)

// This file stores a write only if the table still has each [jobrow.Cause]. No failover may come between the check and
// the write:
//
//   - PostgreSQL checks in the write's own statement, because PgBouncer can send the next one to another server.
//   - In MySQL, such a statement would lock the rows of the causes, so that messages in both directions would deadlock.
//     It reads them first, on the same connection. SQLite does the same.

// missingCauses takes the place of its parameter as a format. It selects n from each element of a JSON array of causeRow
// whose commit the table lacks.
const missingCauses = `SELECT n FROM json_to_recordset(%s::text::json) AS cause (n bigint, identity text, epoch bigint, version bigint)
	WHERE (SELECT epoch = cause.epoch AND version >= cause.version FROM berth_state WHERE identity = cause.identity LIMIT 1) IS NOT TRUE`

// causeRow is an element of that array.
type causeRow struct {
	N        int    `json:"n"` // the position of its write in a group, from 1
	Identity string `json:"identity"`
	Epoch    int64  `json:"epoch"`
	Version  int64  `json:"version"`
}

func appendCauseRows(rows []causeRow, n int, causes []jobrow.Cause) []causeRow {
	for _, c := range causes {
		rows = append(rows, causeRow{n, c.Row, int64(c.Epoch), c.Version})
	}
	return rows
}

func encodeCauseRows(rows []causeRow) string {
	if len(rows) == 0 {
		return "[]"
	}
	text, _ := json.Marshal(rows) // strings and numbers cannot fail
	return string(text)
}

// sendAfterCauses is send for a write with causes.
func (s *singleRows) sendAfterCauses(ctx context.Context, c sqlpool.Conn, w rowWrite) (version int64, err error) {
	send := func() (int64, error) { return s.send(ctx, c, w, s.table.write) }
	if s.table.writeWithCauses != "" {
		send = func() (int64, error) {
			return s.send(ctx, c, w, s.table.writeWithCauses, encodeCauseRows(appendCauseRows(nil, 1, w.causes)))
		}
		if version, err = send(); !errors.As(err, new(*fence.StaleError)) {
			return version, err
		}
	}
	if w.causes, err = s.table.findCauses(ctx, c, w.causes); err != nil {
		return 0, err
	}
	return send()
}

// findCauses returns the causes, each with a commit that the table has. The error may be a [jobrow.MissingCauseError].
func (t *table) findCauses(ctx context.Context, conn sqlpool.Conn, causes []jobrow.Cause) ([]jobrow.Cause, error) {
	causes = slices.Clone(causes)
	names := make([]string, len(causes))
	for i, c := range causes {
		names[i] = c.Row
	}
	rows, err := t.queryVersions(ctx, conn, names)
	if err != nil {
		return nil, err
	}
	for i, c := range causes {
		if r := rows[c.Row]; r.epoch == int64(c.Epoch) && r.version >= c.Version {
			continue
		}
		// Usually the row has only got a new owner.
		r, _, err := t.queryPrimary(ctx, conn, c.Row)
		if err != nil {
			return nil, err
		}
		text, _ := splitHeader(r.value)
		if header, err := jobrow.ParseHeader(text); err != nil || !c.IsIn(header) {
			return nil, sqlpool.NotWritten(&jobrow.MissingCauseError{Row: c.Row})
		}
		causes[i].Epoch, causes[i].Version = placement.Epoch(r.epoch), r.version
	}
	return causes, nil
}
