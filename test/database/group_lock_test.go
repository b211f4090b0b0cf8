//go:build linux

package database

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient/sqlstate"
)

// Other sessions take turns with a lock, so only a statement that waits in its queue ever gets it.
func TestGroupCommit_ContendedLock(t *testing.T) {
	t.Parallel()
	const keys, rivals = 30, 3
	site := newSite(t, groupStores[0])
	s := site.start(t)
	claimAll(t, s, keys, 7, noItems)
	site.exec(t, `CREATE TABLE gate ();
		CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN LOCK TABLE gate; RETURN NULL; END';
		CREATE TRIGGER pass AFTER UPDATE OF value ON berth_state FOR EACH ROW EXECUTE FUNCTION pass()`)
	var others sync.WaitGroup
	t.Cleanup(others.Wait)
	for range rivals {
		others.Go(func() {
			for t.Context().Err() == nil {
				_, _ = site.admin.Exec("DO 'BEGIN LOCK TABLE gate; PERFORM pg_sleep(0.1); END'")
			}
		})
	}
	proctest.Await(t, "the queue", func() bool {
		return len(site.rows(t, "SELECT pid FROM pg_locks WHERE relation = 'gate'::regclass")) == rivals
	})
	check(t, errors.Join(forAll(keys, func(key int) error {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		return direct(s).Write(ctx, cart(key), 7, []string{"a"})
	})...))
	site.wantRows(t, "SELECT count(DISTINCT xmin::text) < count(value) FROM berth_state", "true")
}

// Rows that stay locked wait in the database, but on one connection.
func TestGroupCommit_WaitsOnOneConnection(t *testing.T) {
	t.Parallel()
	const keys = 30
	site := newSite(t, groupStores[1])
	s := site.start(t)
	claimAll(t, s, keys, 7, noItems)
	tx, err := site.admin.BeginTx(t.Context(), nil)
	check(t, err)
	var holder string
	check(t, tx.QueryRow("UPDATE berth_state SET value = NULL RETURNING pg_backend_pid()").Scan(&holder))

	results := make(chan []error, 1)
	go func() {
		results <- forAll(keys, func(key int) error { return direct(s).Write(t.Context(), cart(key), 7, []string{"a"}) })
	}()
	countWaiting := func() int {
		return len(site.rows(t, "SELECT pid FROM pg_stat_activity WHERE "+holder+" = ANY (pg_blocking_pids(pid))"))
	}
	proctest.Await(t, "a statement that waits", func() bool { return countWaiting() > 0 })
	// One sample may count both a statement and its successor.
	for range 10 {
		if got := countWaiting(); got > 2 {
			t.Fatalf("got %d statements that wait, want one", got)
		}
		time.Sleep(50 * time.Millisecond)
	}
	check(t, tx.Commit())
	check(t, errors.Join(<-results...))
}

// A locked row must not wait on the connection that all other rows need.
func TestGroupCommit_LeavesLastConnection(t *testing.T) {
	t.Parallel()
	t.Run("OpenPgx", func(t *testing.T) {
		testLeavesLastConnection(t, func(m *machine) *state {
			m.source += "&pool_max_conns=2"
			return openPgxGroups(t, m)
		})
	})
	t.Run("Open", func(t *testing.T) {
		testLeavesLastConnection(t, func(m *machine) *state {
			db := m.db(t)
			db.SetMaxOpenConns(2)
			s, err := sqlstate.OpenWith[[]string](t.Context(), db, sqlstate.Options{GroupCommit: true})
			check(t, err)
			return s
		})
	})
}

func testLeavesLastConnection(t *testing.T, openWithTwoConnections func(*machine) *state) {
	site := newSite(t, groupStores[0])
	s := openWithTwoConnections(site.machine(t))
	claimAll(t, s, 2, 7, noItems)
	tx, err := site.admin.BeginTx(t.Context(), nil)
	check(t, err)
	var holder string
	check(t, tx.QueryRow("UPDATE berth_state SET value = NULL RETURNING pg_backend_pid()").Scan(&holder))
	countWaiting := func() int {
		return len(site.rows(t, "SELECT pid FROM pg_stat_activity WHERE "+holder+" = ANY (pg_blocking_pids(pid))"))
	}

	results := make(chan error, 2)
	write := func(key int) { results <- direct(s).Write(t.Context(), cart(key), 7, []string{"a"}) }
	go write(0)
	proctest.Await(t, "the write that bypasses the groups", func() bool { return countWaiting() > 0 })
	go write(1)
	for range 10 {
		time.Sleep(100 * time.Millisecond)
		if got := countWaiting(); got > 1 {
			t.Fatalf("got %d statements that wait, want one", got)
		}
	}
	check(t, tx.Commit())
	check(t, errors.Join(<-results, <-results))
}
