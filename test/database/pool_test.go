//go:build linux

package database

import (
	"context"
	"database/sql"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/multitracer"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient/sqlstate"
)

// busyKeys is twice the number of connections of a default pool.
const busyKeys = 32

// ownStatements lets a test fill the pool. Shared statements would need only a few of its connections.
var ownStatements = sqlstate.Options{NoGroupCommit: true}

// openBusy opens three States in db, and returns a function that writes all keys concurrently.
func openBusy(t testing.TB, db *sql.DB) (writeAll func()) {
	states := make([]*state, 3)
	for i := range states {
		var err error
		states[i], err = sqlstate.OpenWith[[]string](t.Context(), db, ownStatements)
		check(t, err)
	}
	for key := range busyKeys {
		_, err := direct(states[key%len(states)]).Claim(t.Context(), cart(key), 7)
		check(t, err)
	}
	return func() {
		var writers sync.WaitGroup
		for key := range busyKeys {
			writers.Go(func() {
				if err := direct(states[key%len(states)]).Write(t.Context(), cart(key), 7, []string{"a"}); err != nil {
					t.Error(err)
				}
			})
		}
		writers.Wait()
	}
}

func testConnections(t *testing.T, site *site) {
	if site.name == "OpenPgx" {
		return // its pool has a limit
	}
	m := site.machine(t)
	db := m.db(t)
	writeAll := openBusy(t, db)
	for range 10 {
		writeAll()
	}
	if got := m.opened.Load(); got > 16 {
		t.Errorf("three kinds have opened %d connections, want at most 16", got)
	}
	if got := db.Stats().MaxOpenConnections; got != 0 {
		t.Errorf("the application's own statements are limited to %d connections, want no limit", got)
	}
}

func testPoolSettings(t *testing.T, site *site) {
	if site.name == "OpenPgx" {
		return // package sqlstate cannot change its settings
	}
	// idleAfter returns how many of six connections a pool keeps.
	idleAfter := func(db *sql.DB) int {
		_, err := sqlstate.Open[int](t.Context(), db)
		check(t, err)
		var conns []*sql.Conn
		for range 6 {
			conn, err := db.Conn(context.Background())
			check(t, err)
			conns = append(conns, conn)
		}
		for _, conn := range conns {
			check(t, conn.Close())
		}
		return db.Stats().Idle
	}
	for _, want := range []int{0, 2} {
		db := site.machine(t).db(t)
		db.SetMaxIdleConns(want)
		if got := idleAfter(db); got != want {
			t.Errorf("after SetMaxIdleConns(%d): got %d idle connections", want, got)
		}
	}
	db := site.machine(t).db(t)
	db.SetMaxOpenConns(6)
	if idle, limit := idleAfter(db), db.Stats().MaxOpenConnections; idle != 6 || limit != 6 {
		t.Errorf("after SetMaxOpenConns(6): got %d idle connections and a limit of %d, want 6 and 6", idle, limit)
	}
}

// BenchmarkDefaultPool reports the rate of writes on a default pool, relative to one that is tuned to
// keep 16 connections. The two take turns.
func BenchmarkDefaultPool(b *testing.B) {
	for _, driver := range []string{"pgx", "postgres", "mysql"} {
		b.Run(driver, func(b *testing.B) {
			newDB := func() *sql.DB { return newSite(b, subject{driver: driver}).machine(b).db(b) }
			tuned := newDB()
			tuned.SetMaxOpenConns(16)
			tuned.SetMaxIdleConns(16)
			pools := []func(){openBusy(b, newDB()), openBusy(b, tuned)}
			took := make([]time.Duration, len(pools))
			for _, writeAll := range pools {
				writeAll() // which opens the connections
			}
			for b.Loop() {
				for i, writeAll := range pools {
					begin := time.Now()
					writeAll()
					took[i] += time.Since(begin)
				}
			}
			b.ReportMetric(took[1].Seconds()/took[0].Seconds(), "default/tuned")
		})
	}
}

// acquireCounter counts the calls of a pgx pool's Acquire.
type acquireCounter struct {
	*multitracer.Tracer
	calls      atomic.Int64
	blocksNext atomic.Bool // the next call waits until its context is done
}

func (c *acquireCounter) TraceAcquireStart(ctx context.Context, _ *pgxpool.Pool, _ pgxpool.TraceAcquireStartData) context.Context {
	if c.blocksNext.Swap(false) {
		<-ctx.Done()
		return ctx
	}
	c.calls.Add(1)
	return ctx
}

// newPoolOfOne returns a pgx pool with one connection, and its tracer.
func newPoolOfOne(t *testing.T) (*pgxpool.Pool, *acquireCounter) {
	config, err := pgxpool.ParseConfig(newSite(t, subject{driver: "pgx"}).machine(t).source + "&pool_max_conns=1")
	check(t, err)
	acquires := &acquireCounter{Tracer: multitracer.New()}
	config.ConnConfig.Tracer = acquires
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	check(t, err)
	t.Cleanup(pool.Close)
	return pool, acquires
}

// All statements wait in the queue of a full pgx pool, so that the application's queries cannot starve
// them. That includes those that arrived while the pool still had an idle connection.
func TestStore_QueuesInAFullPgxPool(t *testing.T) {
	t.Parallel()
	pool, acquires := newPoolOfOne(t)
	s, err := sqlstate.OpenPgxWith[int](t.Context(), pool, ownStatements)
	check(t, err)
	var claims sync.WaitGroup
	defer claims.Wait()
	startClaims := func(ctx context.Context, keys ...int) {
		for _, key := range keys {
			claims.Go(func() { _, _ = direct(s).Claim(ctx, cart(key), 1) })
		}
	}

	first, cancelFirst := context.WithCancel(t.Context())
	defer cancelFirst()
	acquires.calls.Store(0)
	acquires.blocksNext.Store(true)
	startClaims(first, 0)
	proctest.Await(t, "the first statement", func() bool { return !acquires.blocksNext.Load() })
	startClaims(t.Context(), 1, 2, 3)
	time.Sleep(100 * time.Millisecond) // nothing shows that they wait behind the first

	held, err := pool.Acquire(t.Context())
	check(t, err)
	defer held.Release()
	startClaims(t.Context(), 4, 5)
	proctest.Await(t, "the test's call and the two late statements", func() bool { return acquires.calls.Load() >= 3 })
	cancelFirst()
	proctest.Await(t, "the three early statements", func() bool { return acquires.calls.Load() == 6 })
}

// A connection takes longer to open than a write may wait, and meanwhile a write times out on another.
func TestStore_KeepsAConnectionBeingOpened(t *testing.T) {
	t.Parallel()
	concurrently(t, map[string]bool{"pool": false, "wrapper": true}, func(t *testing.T, isWrapped bool) {
		m := newSite(t, subject{driver: "pgx"}).machine(t)
		config, err := pgxpool.ParseConfig(m.source)
		check(t, err)
		var gate sync.RWMutex
		config.ConnConfig.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
			gate.RLock()
			defer gate.RUnlock()
			return new(net.Dialer).DialContext(ctx, network, address)
		}
		pool, err := pgxpool.NewWithConfig(t.Context(), config)
		check(t, err)
		t.Cleanup(pool.Close)
		s, err := sqlstate.OpenPgx[[]string](t.Context(), pool)
		if isWrapped {
			s, err = sqlstate.OpenPgx[[]string](t.Context(), struct{ *pgxpool.Pool }{pool})
		}
		check(t, err)
		claim(t, s, 1, 7, "")
		timeOut := func() {
			ctx, cancel := context.WithTimeout(t.Context(), shortTimeout)
			defer cancel()
			if direct(s).Write(ctx, cart(1), 7, nil) == nil {
				t.Error("got a success, want a timeout")
			}
		}
		first, err := pool.Acquire(t.Context())
		check(t, err)
		second, err := pool.Acquire(t.Context())
		check(t, err)

		gate.Lock()
		timeOut() // while the pool opens a third connection
		first.Release()
		if isWrapped { // whose idle connections stay
			defer second.Release()
		} else {
			second.Release()
		}
		m.failOver()
		timeOut()
		proctest.Await(t, "the end of the idle connections", func() bool { return pool.Stat().IdleConns() == 0 })
		gate.Unlock()
		proctest.Await(t, "the third connection", func() bool { return pool.Stat().IdleConns() == 1 })
		check(t, write(t, s, 1, 7, "a"))
	})
}
