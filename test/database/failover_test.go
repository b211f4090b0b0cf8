//go:build linux

package database

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
)

const (
	// smallPool is the limit of the pools in this file.
	smallPool = 4
	// pingAfter is longer than a connection may be idle before pgx pings it.
	pingAfter = 1200 * time.Millisecond
)

// openSmallPool opens a store whose pool has its maximum of connections, all idle.
func openSmallPool(t *testing.T, site *site, m *machine) (s *state) {
	if site.name == "OpenPgx" {
		m.source += "&pool_max_conns=4"
		s = site.open(t, m)
	} else {
		db := m.db(t)
		db.SetMaxOpenConns(smallPool)
		var err error
		s, err = sqlstate.Open[[]string](t.Context(), db)
		check(t, err)
	}
	fillPool(t, site, m, s, smallPool)
	return s
}

// After the first timeout, the next write succeeds, however many connections are unresponsive.
func testResumesAfterOneTimeout(t *testing.T, parent *site) {
	type load struct {
		idle    time.Duration
		writers int
	}
	concurrently(t, map[string]load{
		"one writer":                 {0, 1},
		"one writer after a pause":   {pingAfter, 1},
		"many writers":               {0, 2 * smallPool},
		"many writers after a pause": {pingAfter, 2 * smallPool},
	}, func(t *testing.T, l load) {
		site := newSite(t, parent.subject)
		m := site.machine(t)
		s := openSmallPool(t, site, m)
		claim(t, s, 1, 7, "")
		time.Sleep(l.idle)
		m.failOver()

		ctx, cancel := context.WithTimeout(t.Context(), shortTimeout)
		defer cancel()
		var writers sync.WaitGroup
		for range l.writers {
			writers.Go(func() { _ = direct(s).Write(ctx, cart("locked"), 1, nil) })
		}
		writers.Wait()

		ctx, cancel = context.WithTimeout(t.Context(), 10*time.Second) // pgx by itself needs 15 s
		defer cancel()
		check(t, direct(s).Write(ctx, cart(1), 7, []string{"a"}))
	})
}

// startStandby starts a copy of the PostgreSQL server that follows it, and returns its socket.
func startStandby(t *testing.T, name string) (socket string) {
	primary := servers["postgres"].command()
	dir := filepath.Join(databasePaths["postgres"], name)
	command := func(program string, args ...string) *exec.Cmd {
		c := exec.Command(filepath.Join(filepath.Dir(primary.Path), program), args...)
		c.SysProcAttr = new(*primary.SysProcAttr)
		c.Dir = primary.Dir
		return c
	}
	backup := command("pg_basebackup", "-h", primary.Dir, "-U", "fence", "-D", dir, "--write-recovery-conf", "--checkpoint=fast", "--no-sync")
	if out, err := backup.CombinedOutput(); err != nil {
		t.Fatalf("pg_basebackup: %v\n%s", err, out)
	}
	standby := command("postgres", "-D", dir, "-k", dir, "-c", "listen_addresses=", "-c", "fsync=off", "-c", "max_connections=500")
	stop, err := start(standby, servers["postgres"].stopSignal)
	check(t, err)
	t.Cleanup(stop)
	return filepath.Join(dir, ".s.PGSQL.5432")
}

// The pools have reconnected to one standby, and then another is promoted and gets the address.
// This test is not parallel, so that the standbys have little to copy.
func TestContract_Promotion(t *testing.T) {
	type process struct {
		*machine
		state *state
	}
	processes := map[string]process{}
	for _, sub := range stores {
		if sub.driver == "pgx" || sub.driver == "postgres" {
			site := newSite(t, sub)
			m := site.machine(t)
			s := site.open(t, m)
			claim(t, s, 1, 7, "")
			check(t, write(t, s, 1, 7, "a"))
			processes[sub.name+"/"+sub.driver] = process{m, s}
		}
	}
	admin := newSite(t, subject{driver: "postgres"})
	runAt := func(socket, statement string) {
		m := admin.machine(t)
		m.socket.Store(&socket)
		db := m.db(t)
		proctest.Await(t, "the standby", func() bool { return db.Ping() == nil })
		_, err := db.Exec(statement)
		check(t, err)
	}
	replica, successor := startStandby(t, "replica"), startStandby(t, "successor")
	runAt(replica, "SELECT 1")

	for _, p := range processes {
		p.socket.Store(&replica)
	}
	admin.exec(t, "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE query LIKE 'UPDATE%berth_state%'")
	concurrently(t, processes, func(t *testing.T, p process) {
		_ = write(t, p.state, 1, 7, "a") // it finds the broken connection
		for range 3 {
			if err := write(t, p.state, 1, 7, "lost"); !errors.Is(err, lookupclient.ErrNotWritten) {
				t.Errorf("at a standby: got %v, want ErrNotWritten", err)
			}
		}
	})

	runAt(successor, "SELECT pg_promote(), pg_sleep(0.25)") // a store believes for that long that all is read-only
	concurrently(t, processes, func(t *testing.T, p process) {
		p.socket.Store(&successor)
		check(t, write(t, p.state, 1, 7, "a", "b"))
		claim(t, p.state, 1, 8, "a b")
		if err := write(t, p.state, 1, 7, "late"); !isStale(err) {
			t.Errorf("the previous owner: got %v, want a StaleError", err)
		}
	})
}

// The open connections have become read-only, and new ones can write.
func TestStore_ReadOnlyConnectionsOfMySQL(t *testing.T) {
	t.Parallel()
	db := newSite(t, subject{driver: "mysql"}).machine(t).db(t)
	s, err := sqlstate.Open[[]string](t.Context(), db)
	check(t, err)
	claim(t, s, 1, 7, "")
	var releases []func() error
	for range smallPool {
		conn, err := db.Conn(t.Context())
		check(t, err)
		_, err = conn.ExecContext(t.Context(), "SET SESSION TRANSACTION READ ONLY")
		check(t, err)
		releases = append(releases, conn.Close)
	}
	for _, release := range releases {
		check(t, release())
	}
	check(t, write(t, s, 1, 7, "a"))
}
