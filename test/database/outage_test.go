//go:build linux

package database

import (
	"bytes"
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
)

// shortTimeout is for writes that cannot succeed.
const shortTimeout = 500 * time.Millisecond

// mustEnd returns the error of f, which must not hang.
func mustEnd(t *testing.T, f func() error) error {
	t.Helper()
	result := make(chan error, 1)
	go func() { result <- f() }()
	select {
	case err := <-result:
		return err
	case <-time.After(claimTimeout):
		t.Fatalf("the call is still running after %v", claimTimeout)
		return nil
	}
}

// fillPool makes a State open several connections, by holding up its statements with a row lock.
func fillPool(t *testing.T, site *site, m *machine, s *state, n int) {
	t.Helper()
	claim(t, s, "locked", 1, "")
	tx, err := site.admin.Begin()
	check(t, err)
	defer tx.Rollback()
	_, err = tx.Exec("UPDATE berth_state SET version = version + 1 WHERE identity = 'cart/locked'")
	check(t, err)
	results := make(chan error, n)
	for range n {
		go func() {
			_, err := direct(s).Claim(t.Context(), cart("locked"), 1)
			results <- err
		}()
	}
	proctest.Await(t, "the connections", func() bool { return m.opened.Load()-m.closed.Load() >= int64(n) })
	check(t, tx.Commit())
	for range n {
		check(t, <-results)
	}
}

// A commit that the synchronous standby lacks is no success, because a failover would lose it.
func testStandbyDown(t *testing.T, site *site) {
	healthy, m := site.start(t), site.machine(t)
	m.source += "&synchronous_commit=on"
	h := newHost(t, &state{Claim: direct(healthy).Claim, Write: direct(site.open(t, m)).Write, WriteTimeout: shortTimeout})
	_, err := h.add(t, 1, "a")
	if !errors.Is(err, lookupclient.ErrOutcomeUnknown) && !errors.Is(err, lookupclient.ErrNotWritten) {
		t.Errorf("got %v, want a failed write", err)
	}
}

// The database's old machine is unresponsive, and new connections work. Writes and claims end with
// their contexts, and leave room for others.
func testFailover(t *testing.T, site *site) {
	m := site.machine(t)
	s := site.open(t, m)
	claim(t, s, 1, 7, "")
	check(t, write(t, s, 1, 7, "a"))
	rounds := 20 // more than a pool has connections
	if site.name == "OpenPgx" {
		rounds = 2 // a ping that hangs keeps its place in the pool for 15 s
	}
	for round := range rounds {
		proctest.Await(t, "a working connection", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), shortTimeout)
			defer cancel()
			return mustEnd(t, func() error { return direct(s).Write(ctx, cart(1), 7, []string{"a"}) }) == nil
		})
		m.failOver()
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		_ = mustEnd(t, func() (err error) { // it may get a new connection, and succeed
			if round%2 == 0 {
				return direct(s).Write(ctx, cart(1), 7, []string{"a"})
			}
			_, err = direct(s).Claim(ctx, cart(1), 7)
			return err
		})
		cancel()
	}
}

// The server has closed all connections of the pool, and is up.
func testIdleTimeout(t *testing.T, site *site) {
	m := site.machine(t)
	if site.driver == "mysql" {
		m.source += "?wait_timeout=1"
	} else {
		m.source += "&idle_session_timeout=300"
	}
	s := site.open(t, m)
	claim(t, s, 1, 7, "")
	proctest.Await(t, "the idle timeout", func() bool { return m.closed.Load() == m.opened.Load() })
	check(t, write(t, s, 1, 7, "a"))
	proctest.Await(t, "the idle timeout", func() bool { return m.closed.Load() == m.opened.Load() })
	claim(t, s, 1, 8, "a")
}

// This test is not parallel, because all tests share the servers.
func TestStore_Restart(t *testing.T) {
	states := map[string]*state{}
	for _, sub := range stores {
		if sub.driver == "sqlite" {
			continue
		}
		site := newSite(t, sub)
		m := site.machine(t)
		s := site.open(t, m)
		fillPool(t, site, m, s, 4)
		claim(t, s, 1, 7, "")
		check(t, write(t, s, 1, 7, "a"))
		states[sub.name+"/"+sub.driver] = s
	}
	check(t, restart("mysql", syscall.SIGTERM))
	check(t, restart("postgres", syscall.SIGINT))
	concurrently(t, states, func(t *testing.T, s *state) {
		check(t, write(t, s, 1, 7, "a", "b"))
		claim(t, s, 1, 8, "a b")
	})
}

// A write's connection breaks, and its retry finds a later owner. The first attempt may have been applied.
func testRetryAfterTakeover(t *testing.T, site *site) {
	m := site.machine(t)
	s, next := site.open(t, m), site.start(t)
	claim(t, s, 1, 7, "")
	m.cutAt.Store(new(func(packet []byte) bool {
		if !bytes.Contains(packet, []byte("ambiguous")) {
			return false
		}
		if _, err := direct(next).Claim(t.Context(), cart(1), 8); err != nil {
			t.Error(err)
		}
		return true
	}))
	if err := write(t, s, 1, 7, "ambiguous"); err == nil || errors.Is(err, lookupclient.ErrNotWritten) {
		t.Errorf("got %v, want an unknown outcome", err)
	}
}
