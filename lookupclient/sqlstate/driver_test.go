package sqlstate

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"testing"

	"github.com/berth/berth/lookupclient/internal/sqlpool"
)

// fakeServer responds to the statements of database/sql. It is its own connector and connection.
type fakeServer struct {
	driver.Conn              // nil, because no test prepares a statement or begins a transaction
	exec        func() error // a success changes one row
	query       func() error // a success returns zero
}

// open returns a pool with the default limits.
func (s *fakeServer) open(t *testing.T) *sqlpool.DB {
	std := sql.OpenDB(s)
	t.Cleanup(func() { _ = std.Close() })
	db := sqlpool.Standard(std)
	db.Manage(postgres.isEmbedded)
	return db
}

func (s *fakeServer) Connect(context.Context) (driver.Conn, error) { return s, nil }
func (*fakeServer) Driver() driver.Driver                          { return nil }
func (*fakeServer) Close() error                                   { return nil }

func (s *fakeServer) ExecContext(context.Context, string, []driver.NamedValue) (driver.Result, error) {
	return driver.RowsAffected(1), s.exec()
}

func (s *fakeServer) QueryContext(context.Context, string, []driver.NamedValue) (driver.Rows, error) {
	return zeros{}, s.query()
}

// zeros is a result whose rows all have the number zero.
type zeros struct{}

func (zeros) Columns() []string { return []string{"count"} }
func (zeros) Close() error      { return nil }

func (zeros) Next(dest []driver.Value) error {
	dest[0] = int64(0)
	return nil
}
