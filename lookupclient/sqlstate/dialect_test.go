package sqlstate

import (
	"testing"
	"testing/synctest"
	"time"
)

// serverError is a response of PostgreSQL, with this SQLSTATE.
type serverError string

func (e serverError) Error() string    { return string(e) }
func (e serverError) SQLState() string { return string(e) }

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
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			probe := func() error {
				if time.Since(begin) < delay {
					return serverError("42P01")
				}
				return nil
			}
			server := &fakeServer{exec: func() error { return c.createErr }, query: probe}
			db := server.open(t)
			if err := postgres.table(defaultTable).ensure(t.Context(), db); (err == nil) != c.wantOpen {
				t.Errorf("%s: got %v, want success to be %v", name, err, c.wantOpen)
			}
		})
	}
}
