//go:build linux

package database

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/lookupclient/sqlstate"
)

func TestList(t *testing.T) {
	runCases(t, stores, map[string]func(*testing.T, *site){"pages": testListPages})
}

// listAll returns each key of the kind "list" with its value.
func listAll(t *testing.T, s *lookupclient.State[string]) (items []string) {
	t.Helper()
	for item, err := range s.List(t.Context(), "list") {
		check(t, err)
		items = append(items, item.Key+" "+item.Value)
	}
	return items
}

// insertValues adds a row of the kind "list" for each value, and returns what listAll must return. An empty
// value gets an empty row.
func insertValues(t *testing.T, site *site, values []string) (want []string) {
	t.Helper()
	rows := []string{`('list-/a', 1, 1, '"before"')`, `('list0/a', 1, 1, '"after"')`}
	for i, value := range values {
		key, column := fmt.Sprintf("%04d", i), "NULL"
		if value != "" {
			column = `'"` + value + `"'`
			want = append(want, key+" "+value)
		}
		rows = append(rows, fmt.Sprintf("('list/%s', 1, 1, %s)", key, column))
	}
	site.exec(t, "INSERT INTO berth_state VALUES "+strings.Join(rows, ", "))
	return want
}

// Whole pages are empty, and some values are too large for a page.
func testListPages(t *testing.T, site *site) {
	s := openWith[string](t, site, sqlstate.Options{})
	large := []string{strings.Repeat("x", 200_000), strings.Repeat("😀", 40_000), strings.Repeat("é", 20_000)}
	want := insertValues(t, site, slices.Concat(slices.Repeat([]string{"é"}, 63), large, make([]string, 189), []string{"last"}))
	if got := listAll(t, s); !slices.Equal(got, want) {
		t.Errorf("got %d items %.20q, want %d", len(got), got, len(want))
	}
}

// oldPgx is a pool of pgx before v5.7.0, whose error for a missing row does not wrap sql.ErrNoRows. It
// counts its queries, and records the size of the largest text that one has returned.
type oldPgx struct {
	pool             *pgxpool.Pool
	queries, largest atomic.Int64
}

func (p *oldPgx) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	return p.pool.Exec(ctx, sql, args...)
}

func (p *oldPgx) QueryRow(ctx context.Context, sql string, args ...any) oldPgxRow {
	p.queries.Add(1)
	return oldPgxRow{p.pool.QueryRow(ctx, sql, args...), p}
}

type oldPgxRow struct {
	row  pgx.Row
	pool *oldPgx
}

func (r oldPgxRow) Scan(dest ...any) error {
	err := r.row.Scan(dest...)
	if errors.Is(err, pgx.ErrNoRows) {
		return errors.New("no rows in result set")
	}
	if text, ok := dest[0].(*string); ok {
		r.pool.largest.Store(max(r.pool.largest.Load(), int64(len(*text))))
	}
	return err
}

func openOldPgx(t *testing.T, site *site) (*lookupclient.State[string], *oldPgx) {
	t.Helper()
	pool := &oldPgx{pool: site.machine(t).pool(t)}
	s, err := sqlstate.OpenPgx[string](t.Context(), pool)
	check(t, err)
	return s, pool
}

func TestTableID_OldPgx(t *testing.T) {
	t.Parallel()
	if s, _ := openOldPgx(t, newSite(t, stores[0])); s.Store.ID() == "" {
		t.Error("the table has no ID")
	}
}

func TestList_Costs(t *testing.T) {
	t.Parallel()
	site := newSite(t, stores[0])
	openWith[string](t, site, sqlstate.Options{})
	s, pool := openOldPgx(t, site)
	const small, large = 640, 64
	want := insertValues(t, site, slices.Repeat([]string{"a"}, small))
	site.exec(t, fmt.Sprintf(`INSERT INTO berth_state
		SELECT 'list/large' || i, 1, 1, '"' || repeat('x', 100000) || '"' FROM generate_series(1, %d) AS i`, large))
	before := pool.queries.Load()
	if got := listAll(t, s); len(got) != len(want)+large {
		t.Errorf("got %d items, want %d", len(got), len(want)+large)
	}
	if got, wantMax := pool.queries.Load()-before, int64(small/32+large); got > wantMax {
		t.Errorf("got %d queries, want at most %d", got, wantMax)
	}
	if got := pool.largest.Load(); got == 0 || got > 3<<20 {
		t.Errorf("the largest page has %d bytes, want at most 3 MiB", got)
	}
}

// An application has created the table with a collation that sorts punctuation before digits, or ignores it.
func TestList_OtherCollation(t *testing.T) {
	t.Parallel()
	site := newSite(t, stores[0])
	site.exec(t, `CREATE COLLATION shifted (provider = icu, locale = 'und-u-ka-shifted');
		CREATE TABLE berth_state (identity TEXT COLLATE shifted PRIMARY KEY, epoch BIGINT NOT NULL, version BIGINT NOT NULL, value TEXT);
		INSERT INTO berth_state VALUES ('list/a', 1, 1, '"1"'), ('list/B', 1, 1, '"2"'), ('lists/a', 1, 1, '"3"')`)
	want := []string{"B 2", "a 1"}
	if got := listAll(t, openWith[string](t, site, sqlstate.Options{})); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// After a restore, PostgreSQL has no statistics for the table.
func TestSweep_WithoutStatistics(t *testing.T) {
	t.Parallel()
	site := newSite(t, stores[0])
	openWith[string](t, site, sqlstate.Options{})
	const rows = 1000
	site.exec(t, fmt.Sprintf(`ALTER TABLE berth_state SET (autovacuum_enabled = off); INSERT INTO berth_state
		SELECT 'list/' || i, 1, 1, 'j{"jobs":[],"receipts":[],"floor":1}' || chr(10) FROM generate_series(1, %d) AS i`, rows))
	tx, err := site.machine(t).pool(t).Begin(t.Context()) // a transaction has exact counters
	check(t, err)
	defer func() { check(t, tx.Rollback(t.Context())) }()
	s, err := sqlstate.OpenPgx[string](t.Context(), tx)
	check(t, err)
	cluster := lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute})
	cluster.Join(lookupclient.MemberConfig{Name: "m", Kinds: map[string]lookupclient.Kind{"list": {}}})
	_, err = s.Sweep(t.Context(), cluster.Client(), "list")
	check(t, err)

	const count = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables WHERE relid = 'berth_state'::regclass"
	var read int
	check(t, tx.QueryRow(t.Context(), count).Scan(&read))
	if read < rows || read > 4*rows {
		t.Errorf("PostgreSQL has read %d rows for %d", read, rows)
	}
}

// MariaDB writes a temporary table to disk if it has a BLOB.
func TestList_NeedsNoTemporaryTable(t *testing.T) {
	t.Parallel()
	site := newSite(t, subject{name: "Open", driver: "mysql"})
	site.admin.SetMaxOpenConns(1) // the counter belongs to the connection
	s := openWith[string](t, site, sqlstate.Options{})
	insertValues(t, site, []string{"a", strings.Repeat("x", 100_000)})
	const count = "SHOW SESSION STATUS LIKE 'Created_tmp_disk_tables'"
	before := site.rows(t, count)
	listAll(t, s)
	site.wantRows(t, count, before...)
}
