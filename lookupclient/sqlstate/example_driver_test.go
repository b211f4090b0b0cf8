package sqlstate_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"strings"
	"sync"
)

// This module depends on no driver, so a fake has the name that the examples use. test/samples runs
// copies of them with the real one.
func init() { sql.Register("sqlite", oneRowDriver{}) }

// oneRowDriver opens a database in memory that has room for an example's one row.
type oneRowDriver struct{}

func (oneRowDriver) OpenConnector(string) (driver.Connector, error) { return &oneRowDatabase{}, nil }
func (oneRowDriver) Open(string) (driver.Conn, error)               { return nil, errors.ErrUnsupported }

// oneRowDatabase is its own connector and connection.
type oneRowDatabase struct {
	mu             sync.Mutex
	epoch, version int64
	value          driver.Value
}

func (d *oneRowDatabase) Connect(context.Context) (driver.Conn, error) { return d, nil }
func (*oneRowDatabase) Driver() driver.Driver                          { return nil }
func (*oneRowDatabase) Prepare(string) (driver.Stmt, error)            { return nil, errors.ErrUnsupported }
func (*oneRowDatabase) Begin() (driver.Tx, error)                      { return nil, errors.ErrUnsupported }
func (*oneRowDatabase) Close() error                                   { return nil }

func (d *oneRowDatabase) ExecContext(_ context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case strings.HasPrefix(query, "INSERT"):
		d.epoch = max(d.epoch, args[1].Value.(int64))
	case strings.HasPrefix(query, "UPDATE") && args[3].Value == d.epoch:
		d.value, d.version = args[0].Value, args[1].Value.(int64)
	default:
		return driver.RowsAffected(0), nil
	}
	return driver.RowsAffected(1), nil
}

func (d *oneRowDatabase) QueryContext(_ context.Context, query string, _ []driver.NamedValue) (driver.Rows, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case query == "SELECT version()":
		return &oneRow{"PostgreSQL"}, nil
	case strings.HasPrefix(query, "SELECT count(*)"):
		return &oneRow{int64(0)}, nil
	case strings.Contains(query, "berth-table-id"):
		return &oneRow{int64(1)}, nil
	case strings.Contains(query, "berth_receipts"): // the example has too few receipts to move any
		return &oneRow{int64(0), nil, false}, nil
	}
	return &oneRow{d.epoch, d.version, d.value}, nil
}

// oneRow is the result of a query. It is empty once it has been read.
type oneRow []driver.Value

func (r *oneRow) Columns() []string { return make([]string, len(*r)) }
func (*oneRow) Close() error        { return nil }

func (r *oneRow) Next(dest []driver.Value) error {
	if copy(dest, *r) == 0 {
		return io.EOF
	}
	*r = nil
	return nil
}
