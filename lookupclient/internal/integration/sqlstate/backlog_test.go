package sqlstate_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// However many identities wait to be loaded, a write waits only for those that are activating.
func TestBacklog_LoadsDoNotStarveWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &slowServer{}
		db := sql.OpenDB(server)
		t.Cleanup(func() { _ = db.Close() })
		carts, err := sqlstate.Open[int](t.Context(), db)
		if err != nil {
			t.Fatal(err)
		}
		cluster := lookuptest.Start(t, lookuptest.Config{Servers: 1})
		kinds := map[string]lookupclient.Kind{"cart": carts.Kind(lookupclient.Kind{})}
		cluster.Join(lookupclient.MemberConfig{Name: "m", Kinds: kinds})

		var backlog sync.WaitGroup
		defer backlog.Wait()
		client := cluster.Client()
		for key := range 1000 {
			backlog.Go(func() { _, _ = client.Resolve(t.Context(), placement.Identity{Kind: "cart", Key: fmt.Sprint(key)}) })
		}
		time.Sleep(205 * time.Millisecond)

		before := server.statements.Load()
		if _, err := carts.Store.Write(t.Context(), placement.Identity{Kind: "cart", Key: "running"}, 1, 1); err != nil {
			t.Fatal(err)
		}
		const serverConnections = 16 // as Open documents
		const limit = lookupclient.MaxConcurrentActivations + serverConnections
		if got := server.statements.Load() - before; got <= serverConnections || got > limit {
			t.Errorf("the write took as long as %d statements, want %d to %d", got, serverConnections+1, limit)
		}
	})
}

// slowServer is a database that takes 10ms for each statement. It is its own connector and connection.
type slowServer struct {
	driver.Conn // nil, because the test prepares no statement and begins no transaction
	statements  atomic.Int64
	epochs      sync.Map // of the claims, by identity
}

func (s *slowServer) Connect(context.Context) (driver.Conn, error) { return s, nil }
func (*slowServer) Driver() driver.Driver                          { return nil }
func (*slowServer) Close() error                                   { return nil }

func (s *slowServer) work() {
	time.Sleep(10 * time.Millisecond)
	s.statements.Add(1)
}

func (s *slowServer) ExecContext(_ context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	s.work()
	if isClaim := strings.HasPrefix(query, "INSERT"); isClaim {
		s.epochs.Store(args[0].Value, args[1].Value)
	}
	return driver.RowsAffected(1), nil
}

func (s *slowServer) QueryContext(_ context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	s.work()
	switch {
	case query == "SELECT version()":
		return row{"PostgreSQL"}, nil
	case strings.HasPrefix(query, "SELECT count(*)"):
		return row{int64(0)}, nil
	case strings.Contains(query, "berth-table-id"):
		return row{int64(1)}, nil
	}
	epoch, _ := s.epochs.Load(args[0].Value)
	return row{epoch, int64(0), nil}, nil // no version and no value yet
}

// row is a result whose rows are all the same.
type row []driver.Value

func (r row) Columns() []string { return make([]string, len(r)) }
func (row) Close() error        { return nil }

func (r row) Next(dest []driver.Value) error {
	copy(dest, r)
	return nil
}
