package sqlstate

import (
	"context"
	"database/sql"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/placement"
)

// A driver never returns. Each statement still ends in time, and only a limited number stay behind.
func TestPool_LimitsAbandonedStatements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		std := sql.OpenDB(nil) // the test makes its own connections
		defer std.Close()
		db := standardDatabase(std)
		db.managePool(false)
		db.connect = func(context.Context) (connection, error) {
			return connection{release: func(bool) {}}, nil
		}
		const limit = serverConnections + abandonedMax
		sent, recovered := make(chan struct{}, 2*limit), make(chan struct{})
		statement := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := run(ctx, db, func(connection) (int, error) {
				sent <- struct{}{}
				<-recovered
				return 1, nil
			})
			return err
		}
		for range limit + 10 {
			begin := time.Now()
			if err := statement(); err == nil || time.Since(begin) != time.Second {
				t.Fatalf("got %v after %v, want an error after 1s", err, time.Since(begin))
			}
		}
		if len(sent) != limit {
			t.Errorf("got %d statements in the driver, want %d", len(sent), limit)
		}
		close(recovered)
		if err := statement(); err != nil {
			t.Errorf("after the driver has returned: %v", err)
		}
	})
}

// A backlog of loads hardly delays a write, and a backlog of writes hardly delays a load.
func TestPool_LoadsAndWritesShareTheSlots(t *testing.T) {
	id := placement.Identity{Kind: "cart", Key: "1"}
	load := func(s *store[int]) { _, _ = s.claim(context.Background(), id, 1) }
	write := func(s *store[int]) { _ = s.write(context.Background(), id, 1, 1) }
	for name, c := range map[string]struct{ backlog, other func(*store[int]) }{
		"loads":  {load, write},
		"writes": {write, load},
	} {
		synctest.Test(t, func(t *testing.T) {
			std := sql.OpenDB(nil) // the test makes its own connections
			defer std.Close()
			db := standardDatabase(std)
			db.managePool(false)
			var statements atomic.Int64
			exec := func(context.Context, string, ...any) (int64, error) {
				statements.Add(1)
				time.Sleep(time.Millisecond)
				return 0, sql.ErrNoRows // so that each call has one statement
			}
			db.connect = func(context.Context) (connection, error) {
				return connection{exec: exec, release: func(bool) {}}, nil
			}
			s := &store[int]{rows: &singleRows{db: db, table: postgres.table(defaultTable)}}

			var backlog sync.WaitGroup
			for range 1000 {
				backlog.Go(func() { c.backlog(s) })
			}
			synctest.Wait()
			if got := statements.Load(); got != serverConnections {
				t.Errorf("only %s: got %d statements in flight, want %d", name, got, serverConnections)
			}
			c.other(s)
			if got, limit := statements.Load(), int64(4*serverConnections); got > limit {
				t.Errorf("a statement has waited for %d %s, want at most %d", got, name, limit)
			}
			backlog.Wait()
		})
	}
}
