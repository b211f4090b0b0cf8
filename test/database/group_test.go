//go:build linux

package database

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// groupStores run even a single claim or write as a group.
var groupStores = []subject{
	{"OpenPgx+groups", "pgx", onlyGroups(openPgxGroups), "berth_state", "value", "", true},
	{"Open+groups", "pgx", onlyGroups(openGroups), "berth_state", "value", "", true},
	{"Open+groups", "postgres", onlyGroups(openGroups), "berth_state", "value", "", true},
}

func openGroups(t *testing.T, m *machine) *state {
	s, err := sqlstate.OpenWith[[]string](t.Context(), m.db(t), sqlstate.Options{GroupCommit: true})
	check(t, err)
	return s
}

func openPgxGroups(t *testing.T, m *machine) *state {
	s, err := sqlstate.OpenPgxWith[[]string](t.Context(), m.pool(t), sqlstate.Options{GroupCommit: true})
	check(t, err)
	return s
}

// onlyGroups holds up the one claim and the one write that may bypass the groups.
func onlyGroups(open func(*testing.T, *machine) *state) func(*testing.T, *machine) *state {
	return func(t *testing.T, m *machine) *state {
		s := open(t, m)
		var stuck sync.WaitGroup
		stuck.Add(1)
		go direct(s).Claim(stuckContext{t.Context(), sync.OnceFunc(stuck.Done)}, cart("stuck"), 1)
		stuck.Wait()
		// Claims and writes take turns. This write finds no row, but returns only after that claim's turn.
		_ = direct(s).Write(t.Context(), cart("stuck"), 1, nil)
		stuck.Add(1)
		go direct(s).Write(stuckContext{t.Context(), sync.OnceFunc(stuck.Done)}, cart("stuck"), 1, nil)
		stuck.Wait()
		return s
	}
}

// stuckContext blocks a statement before it gets a connection.
type stuckContext struct {
	context.Context
	onStuck func()
}

func (c stuckContext) Done() <-chan struct{} {
	c.onStuck()
	<-c.Context.Done()
	return c.Context.Done()
}

func TestGroupCommit(t *testing.T) {
	runCases(t, groupStores, map[string]func(*testing.T, *site){
		"keys":                   testKeys,
		"values":                 testValues,
		"order":                  testOrder,
		"serializable":           testSerializable,
		"retry after a takeover": testRetryAfterTakeover,

		"shared trigger":    testSharedTrigger,
		"bad rows":          testBadRows,
		"conflict":          testConflictOfGroup,
		"terminated commit": testTerminatedCommit,
	})
}

func TestGroupCommit_OtherDatabases(t *testing.T) {
	others := []subject{{name: "Open", driver: "mysql", open: openGroups}, {name: "Open", driver: "sqlite", open: openGroups}}
	runCases(t, others, map[string]func(*testing.T, *site){
		"many rows": func(t *testing.T, site *site) { storeAndLoad(t, site.start(t), 20) },
	})
}

// forAll calls f concurrently for the keys below n, and returns the errors by key.
func forAll(n int, f func(key int) error) []error {
	errs := make([]error, n)
	var all sync.WaitGroup
	for key := range n {
		all.Go(func() { errs[key] = f(key) })
	}
	all.Wait()
	return errs
}

// claimAll claims the keys below n concurrently, and checks their items.
func claimAll(t *testing.T, s *state, n int, epoch placement.Epoch, want func(key int) string) {
	t.Helper()
	check(t, errors.Join(forAll(n, func(key int) error {
		items, err := direct(s).Claim(t.Context(), cart(key), epoch)
		if got := strings.Join(items, " "); err == nil && got != want(key) {
			return fmt.Errorf("key %d: got %.80q, want %.80q", key, got, want(key))
		}
		return err
	})...))
}

func noItems(int) string { return "" }

// ownItem differs for each key, and needs escapes. Some are too large for a group.
func ownItem(key int) string {
	item := fmt.Sprint(key, "\"\\'{,}<\x00\u2028😀")
	if key%100 == 7 {
		return strings.Repeat(item, 2000)
	}
	return item
}

func writeAll(t *testing.T, s *state, n int, epoch placement.Epoch) []error {
	return forAll(n, func(key int) error { return write(t, s, key, epoch, ownItem(key)) })
}

func storeAndLoad(t *testing.T, s *state, n int) {
	claimAll(t, s, n, 7, noItems)
	check(t, errors.Join(writeAll(t, s, n, 7)...))
	claimAll(t, s, n, 8, ownItem)
}

func testSharedCommits(t *testing.T, site *site) {
	const keys, groupMax = 600, 256
	checkCommits := func(of string) {
		const query = "SELECT count(*), max(n) FROM (SELECT count(*) AS n FROM berth_state WHERE identity LIKE '%/%' GROUP BY xmin::text) AS commits"
		var commits, largest int
		check(t, site.admin.QueryRow(query).Scan(&commits, &largest))
		if commits > keys/2 || largest > groupMax {
			t.Errorf("%d %s: got %d commits of up to %d rows, want at most %d of %d", keys, of, commits, largest, keys/2, groupMax)
		}
	}
	storeAndLoad(t, site.start(t), keys)
	checkCommits("claims")

	next := site.start(t) // it must learn the rows' versions from its loads
	claimAll(t, next, keys, 9, ownItem)
	check(t, errors.Join(forAll(keys, func(key int) error { return write(t, next, key, 9) })...))
	checkCommits("writes")
	claimAll(t, openStore(t, site.machine(t)), keys, 10, noItems)
}

// Key 3 fails for some reason. The other keys of its group do not.
func testBadRows(t *testing.T, parent *site) {
	const trigger = `CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''no''; END';
		CREATE CONSTRAINT TRIGGER ban AFTER UPDATE OF value ON berth_state INITIALLY DEFERRED
		FOR EACH ROW WHEN (NEW.identity = 'cart/3') EXECUTE FUNCTION fail()`
	concurrently(t, map[string]string{
		"stale":             "UPDATE berth_state SET epoch = 8 WHERE identity = 'cart/3'",
		"deleted":           "DELETE FROM berth_state WHERE identity = 'cart/3'",
		"invalid":           "ALTER TABLE berth_state ADD CHECK (identity <> 'cart/3' OR value IS NULL)",
		"invalid at commit": trigger,
	}, func(t *testing.T, fault string) {
		const keys, bad = 30, 3
		site := newSite(t, parent.subject)
		s := site.start(t)
		claimAll(t, s, keys, 7, noItems)
		site.exec(t, fault)
		errs := writeAll(t, s, keys, 7)
		if !errors.Is(errs[bad], lookupclient.ErrNotWritten) {
			t.Errorf("got %v, want ErrNotWritten", errs[bad])
		}
		errs[bad] = nil
		check(t, errors.Join(errs...))
		claimAll(t, s, keys, 9, func(key int) string {
			if key == bad {
				return ""
			}
			return ownItem(key)
		})
	})
}

// The trigger fires once for each write, although the writes share transactions.
func testSharedTrigger(t *testing.T, site *site) {
	site.start(t) // creates the table
	site.exec(t, auditFunction+"CREATE TRIGGER audit AFTER UPDATE OF value ON berth_state FOR EACH ROW EXECUTE FUNCTION audit()")
	storeAndLoad(t, site.start(t), crowd)
	site.wantRows(t, "SELECT count(*), count(DISTINCT xid) < count(*) FROM audit", fmt.Sprint(crowd, " true"))
}

// Every group gets a serialization failure. Its rows must not spend their time on retries of the group.
func testConflictOfGroup(t *testing.T, site *site) {
	s := site.start(t)
	claimAll(t, s, crowd, 7, noItems)
	site.exec(t, `CREATE FUNCTION conflict() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE serialization_failure; END';
		CREATE TRIGGER conflict BEFORE UPDATE ON berth_state
		FOR EACH ROW WHEN (current_query() LIKE 'WITH%') EXECUTE FUNCTION conflict()`)
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second) // a statement is retried for 5 s
	defer cancel()
	check(t, errors.Join(forAll(crowd, func(key int) error { return direct(s).Write(ctx, cart(key), 7, []string{"a"}) })...))
}

// A group's connection breaks, and its statement arrives after later writes.
func testBrokenGroup(t *testing.T, site *site) {
	const keys = 30
	m := site.machine(t)
	s := site.open(t, m)
	claimAll(t, s, keys, 7, noItems)
	m.cutAt.Store(new(func(packet []byte) bool { return bytes.Count(packet, []byte("first")) > 1 }))
	proctest.Await(t, "a group of several rows", func() bool {
		check(t, errors.Join(forAll(keys, func(key int) error { return write(t, s, key, 7, "first") })...))
		return m.cutAt.Load() == nil
	})
	check(t, errors.Join(writeAll(t, s, keys, 7)...))
	(<-m.held)()
	claimAll(t, s, keys, 8, ownItem)
}

// The server sends a group's result, and dies before the commit. No driver may report that as a success.
func testTerminatedCommit(t *testing.T, site *site) {
	s := site.start(t)
	claim(t, s, 1, 7, "")
	site.exec(t, `CREATE FUNCTION die() RETURNS trigger LANGUAGE plpgsql AS
			'BEGIN RAISE NOTICE ''flush''; PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(10); END';
		CREATE CONSTRAINT TRIGGER die AFTER UPDATE OF value ON berth_state INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION die()`)
	if err := write(t, s, 1, 7, "lost"); err == nil || errors.Is(err, lookupclient.ErrNotWritten) {
		t.Errorf("got %v, want an unknown outcome", err)
	}
	claim(t, s, 1, 8, "")
}

// Processes with and without groups claim and write the same rows in different orders.
func testOpposingProcesses(t *testing.T, site *site) {
	const keys = 100
	processes := []*state{site.start(t), openStore(t, site.machine(t)), site.start(t), site.start(t)}
	check(t, errors.Join(forAll(len(processes), func(p int) error {
		s, epoch := processes[p], placement.Epoch(1+p)
		order := rand.New(rand.NewPCG(uint64(p), 0)).Perm(keys)
		return errors.Join(forAll(keys, func(i int) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := direct(s).Claim(ctx, cart(order[i]), epoch)
			if err == nil {
				err = direct(s).Write(ctx, cart(order[i]), epoch, []string{fmt.Sprint(epoch)})
			}
			if isStale(err) && int(epoch) < len(processes) {
				return nil
			}
			return err
		})...)
	})...))
	claimAll(t, processes[0], keys, 9, func(int) string { return fmt.Sprint(len(processes)) })
}
