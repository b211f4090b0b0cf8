package stored

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// This module depends on no SQL driver, so this file serves a release's rows to sqlstate, as SQLite would.

// tables has the rows of each table. A row has the value of each column.
type tables map[string][]map[string]any

func (r release) readRows(t *testing.T) (rows tables) {
	dir := t.TempDir()
	r.unpack(t, dir)
	must(t, json.Unmarshal(read(t, filepath.Join(dir, "rows.json")), &rows))
	return rows
}

func (rows tables) open(t *testing.T) *sql.DB {
	db := sql.OpenDB(&frozenDatabase{tables: rows})
	db.SetMaxOpenConns(1) // so frozenDatabase needs no lock
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// frozenDatabase is its own connector and connection. It changes only epochs, and accepts an ID.
type frozenDatabase struct {
	driver.Conn // nil, because sqlstate prepares no statement and begins no transaction
	tables      tables
	hasNewID    bool // a table that was frozen without an ID has got one
}

func (d *frozenDatabase) Connect(context.Context) (driver.Conn, error) { return d, nil }
func (*frozenDatabase) Driver() driver.Driver                          { return nil }
func (*frozenDatabase) Close() error                                   { return nil }

var (
	tableName     = regexp.MustCompile(`(?:FROM|INTO) "(\w+)"`)
	loadStatement = regexp.MustCompile(`^SELECT ([\w, ]+) FROM \S+ WHERE identity = `)
)

// find returns the rows of the statement's table whose column has the value of one of args.
func (d *frozenDatabase) find(statement, column string, args []driver.NamedValue) (found []map[string]any, err error) {
	match := tableName.FindStringSubmatch(statement)
	if match == nil || d.tables[match[1]] == nil {
		return nil, fmt.Errorf("the release has no table for %q", statement)
	}
	for _, row := range d.tables[match[1]] {
		if slices.ContainsFunc(args, func(arg driver.NamedValue) bool { return arg.Value == row[column] }) {
			found = append(found, row)
		}
	}
	return found, nil
}

func (d *frozenDatabase) ExecContext(_ context.Context, statement string, args []driver.NamedValue) (driver.Result, error) {
	switch {
	case strings.HasPrefix(statement, "DELETE"): // no receipt expires
		return driver.RowsAffected(0), nil
	case strings.Contains(statement, "berth-table-id") && len(args) < 2: // a claim also names that row
		d.hasNewID = true
		return driver.RowsAffected(1), nil
	case strings.Contains(statement, "(identity, epoch, version)"):
		// Every claim wins, because the stored epochs are those of another cluster.
		rows, err := d.find(statement, "identity", args[:1])
		for _, row := range rows {
			row["epoch"] = args[1].Value
		}
		return driver.RowsAffected(len(rows)), err
	}
	return nil, fmt.Errorf("unexpected statement %q", statement)
}

func (d *frozenDatabase) QueryContext(_ context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	switch {
	case query == "SELECT sqlite_version()":
		return &oneRow{"3"}, nil
	case strings.HasPrefix(query, "SELECT count(*) FROM"): // whether the table exists
		_, err := d.find(query, "", nil)
		return &oneRow{int64(0)}, err
	case strings.Contains(query, "group_concat(id || request || result"):
		return d.findReceipts(query, args)
	case strings.Contains(query, "berth-table-id"):
		return d.loadID(query)
	case loadStatement.MatchString(query):
		return d.load(query, args)
	}
	return nil, fmt.Errorf("unexpected query %q", query)
}

func (d *frozenDatabase) loadID(query string) (driver.Rows, error) {
	if d.hasNewID {
		return &oneRow{int64(1)}, nil
	}
	rows, err := d.find(query, "identity", []driver.NamedValue{{Value: "berth-table-id"}})
	if len(rows) == 0 {
		return &oneRow{int64(0)}, err // the query turns a missing row into 0
	}
	return &oneRow{int64(rows[0]["version"].(float64))}, nil // an ID is below 2⁵³
}

func (d *frozenDatabase) load(query string, args []driver.NamedValue) (driver.Rows, error) {
	rows, err := d.find(query, "identity", args)
	if len(rows) == 0 {
		return nil, errors.Join(err, sql.ErrNoRows)
	}
	var result oneRow
	for column := range strings.SplitSeq(loadStatement.FindStringSubmatch(query)[1], ", ") {
		value, exists := rows[0][column]
		if !exists {
			return nil, fmt.Errorf("the release has no column %s", column)
		}
		result = append(result, value)
	}
	return &result, nil
}

func (d *frozenDatabase) findReceipts(query string, args []driver.NamedValue) (driver.Rows, error) {
	rows, err := d.find(query, "id", args)
	var lines strings.Builder
	for _, row := range rows {
		fmt.Fprintf(&lines, "%s%s%s\n", row["id"], row["request"], row["result"])
	}
	const isReadOnly = false
	return &oneRow{int64(len(rows)), lines.String(), isReadOnly}, err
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
