package sqlstate

import (
	"context"
	"sync/atomic"
	"testing"
	"time"
)

// serverError is a response of PostgreSQL, with this SQLSTATE.
type serverError string

func (e serverError) Error() string    { return string(e) }
func (e serverError) SQLState() string { return string(e) }

// scanFunc is a row.
type scanFunc func(dest ...any) error

func (f scanFunc) Scan(dest ...any) error { return f(dest...) }

// Another session has committed the table, but queries find it only after a delay.
func TestTable_WaitsForAnotherCreator(t *testing.T) {
	const delay = 100 * time.Millisecond
	for name, c := range map[string]struct {
		createErr error
		wantOpen  bool
	}{
		"skipped":         {nil, true},
		"duplicate table": {serverError("42P07"), true},
		"duplicate type":  {serverError("42710"), true},
		"duplicate key":   {serverError("23505"), true},
		"no permission":   {serverError("42501"), false},
	} {
		withDatabase(t, func(t *testing.T, db *database, _ *atomic.Int64) {
			begin := time.Now()
			probe := scanFunc(func(...any) error {
				if time.Since(begin) < delay {
					return serverError("42P01")
				}
				return nil
			})
			db.connect = func(context.Context) (connection, error) {
				return connection{
					exec:     func(context.Context, string, ...any) (int64, error) { return 0, c.createErr },
					queryRow: func(context.Context, string, ...any) row { return probe },
					release:  func(bool) {},
				}, nil
			}
			if err := postgres.table(defaultTable).ensure(t.Context(), db); (err == nil) != c.wantOpen {
				t.Errorf("%s: got %v, want success to be %v", name, err, c.wantOpen)
			}
		})
	}
}
