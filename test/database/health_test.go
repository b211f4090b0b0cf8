//go:build linux

package database

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
)

// TestFaults also runs the check through each fault of a server.
func TestHealthCheck(t *testing.T) {
	standard := slices.DeleteFunc(slices.Clone(stores), func(s subject) bool { return s.name != "Open" })
	runCases(t, standard, map[string]func(*testing.T, *site){"table": testCheckedTable, "either pool": testEitherPool})
}

func testCheckedTable(t *testing.T, site *site) {
	options := sqlstate.Options{Table: "order"} // a keyword
	db := site.machine(t).db(t)
	healthy := sqlstate.HealthCheck(db, site.machine(t).db(t), options)
	site.start(t) // the default table does not count
	if err := healthy(t.Context()); err == nil || !strings.Contains(err.Error(), "cannot write to order") {
		t.Errorf("without the table: got %v, want an error that names it", err)
	}
	_, err := sqlstate.OpenWith[int](t.Context(), db, options)
	check(t, err)
	check(t, healthy(t.Context()))
}

func testEitherPool(t *testing.T, site *site) {
	site.start(t)
	working := func() *sql.DB { return site.machine(t).db(t) }
	closed := func() *sql.DB {
		db := working()
		check(t, db.Close())
		return db
	}
	isOccupied := map[*sql.DB]bool{}
	occupied := func() *sql.DB {
		db := working()
		isOccupied[db] = true
		db.SetMaxOpenConns(1)
		conn, err := db.Conn(t.Context())
		check(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		return db
	}
	newCheck := func(db, checks *sql.DB) func(context.Context) error {
		healthy := sqlstate.HealthCheck(db, checks, sqlstate.Options{})
		if isOccupied[checks] {
			checks.SetMaxOpenConns(1) // HealthCheck has lifted the limit that makes it hang
		}
		return healthy
	}
	for name, tt := range map[string]struct {
		db, checks *sql.DB
		wantPass   bool
	}{
		"requests use the pool":    {occupied(), working(), true},
		"its own connection fails": {working(), closed(), true},
		"its own connection hangs": {working(), occupied(), true},
		"both fail":                {closed(), closed(), false},
	} {
		if err := newCheck(tt.db, tt.checks)(t.Context()); (err == nil) != tt.wantPass {
			t.Errorf("%s: got %v, want a pass: %t", name, err, tt.wantPass)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := newCheck(occupied(), occupied())(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("both hang: got %v, want the context's error", err)
	}
}

// The default check needs no second pool, and runs no statement until another has failed.
func TestStore_Check(t *testing.T) {
	runCases(t, stores, map[string]func(*testing.T, *site){"lost table": func(t *testing.T, site *site) {
		s := site.start(t)
		claim(t, s, 1, 7, "")
		if !isStale(write(t, s, 1, 6, "a")) {
			t.Fatal("the write of an earlier owner is not stale")
		}
		check(t, s.Store.Check(t.Context())) // that failure concerns one row

		site.exec(t, "ALTER TABLE berth_state RENAME TO lost")
		check(t, s.Store.Check(t.Context()))
		if err := write(t, s, 1, 7, "a"); err == nil || s.Store.Check(t.Context()) == nil {
			t.Errorf("without the table: the write got %v, want it and the check to fail", err)
		}
		site.exec(t, "ALTER TABLE lost RENAME TO berth_state")
		check(t, s.Store.Check(t.Context()))
	}})
}

func TestHealthCheck_InvalidArguments(t *testing.T) {
	m := &machine{driver: "sqlite", source: ":memory:"}
	db := m.db(t)
	for name, healthy := range map[string]func(context.Context) error{
		"the same pool": sqlstate.HealthCheck(db, db, sqlstate.Options{}),
		"no pool":       sqlstate.HealthCheck(db, nil, sqlstate.Options{}),
		"table":         sqlstate.HealthCheck(db, m.db(t), sqlstate.Options{Table: `a"b`}),
	} {
		if err := healthy(t.Context()); !errors.Is(err, lookupclient.ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid", name, err)
		}
	}
	if limit := db.Stats().MaxOpenConnections; limit != 0 {
		t.Errorf("the application's pool has got a limit of %d", limit)
	}
}

// With a limit, a dial to a dead address could hold the pool's only place for minutes.
func TestHealthCheck_LiftsTheLimitOfItsPool(t *testing.T) {
	m := &machine{driver: "sqlite", source: ":memory:"}
	checks := m.db(t)
	checks.SetMaxOpenConns(1)
	sqlstate.HealthCheck(m.db(t), checks, sqlstate.Options{})
	if limit := checks.Stats().MaxOpenConnections; limit != 0 {
		t.Errorf("got a limit of %d, want none", limit)
	}
}
