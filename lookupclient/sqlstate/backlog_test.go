package sqlstate

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

// However many identities wait to be loaded, a write waits only for those that are activating.
func TestBacklog_LoadsDoNotStarveWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var statements atomic.Int64
		server := &fakeServer{exec: func() error {
			time.Sleep(10 * time.Millisecond)
			statements.Add(1)
			return nil
		}}
		s := &store[int]{rows: &singleRows{db: server.open(t), table: postgres.table(defaultTable)}}
		claim := func(ctx context.Context, id placement.Identity, epoch placement.Epoch) (int, error) {
			_, err := s.rows.claim(ctx, id, epoch)
			return 0, err
		}
		carts := &lookupclient.State[int]{Claim: claim, Write: s.write}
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

		before := statements.Load()
		if err := s.write(t.Context(), placement.Identity{Kind: "cart", Key: "running"}, 1, 1); err != nil {
			t.Fatal(err)
		}
		const serverConnections = 16 // as Open documents
		const limit = lookupclient.MaxConcurrentActivations + serverConnections
		if got := statements.Load() - before; got <= serverConnections || got > limit {
			t.Errorf("the write took as long as %d statements, want %d to %d", got, serverConnections+1, limit)
		}
	})
}
