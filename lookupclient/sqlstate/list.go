package sqlstate

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/berth/berth/lookupclient/internal/jobhook"
	"github.com/berth/berth/lookupclient/internal/sqlpool"
	"github.com/berth/berth/placement"
)

// lister returns the function through which the State lists its rows. Each statement reads one row. So a
// listing needs little memory, and holds no connection while the application handles a row.
func (s *store[T]) lister(db *sqlpool.DB) jobhook.NextRow[T] {
	type found struct{ identity, column sql.NullString }
	return func(ctx context.Context, after placement.Identity, needsHeader bool) (*jobhook.Row[T], error) {
		// The identities of a kind sort between kind/ and kind0, because 0 is the byte after the slash.
		prefix, end := after.Kind+"/", after.Kind+"0"
		pattern := "%"
		if needsHeader {
			pattern = headerPrefix + "%"
		}
		next, err := sqlpool.Run(ctx, db, func(c sqlpool.Conn) (f found, err error) {
			err = c.QueryRow(ctx, s.table.next, prefix+after.Key, end, pattern).Scan(&f.identity, &f.column)
			return f, err
		})
		if err != nil {
			return nil, fmt.Errorf("list %s in %s: %w", after.Kind, s.table.name, err)
		}
		if !next.identity.Valid {
			return nil, nil
		}
		header, value := splitHeader(next.column)
		row := &jobhook.Row[T]{Key: next.identity.String[len(prefix):], Header: header}
		if !needsHeader && value.Valid {
			row.HasValue = true
			row.Value, row.Err = decode[T](value, s.schema)
		}
		return row, nil
	}
}
