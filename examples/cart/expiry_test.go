package main

import (
	"context"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

// A cart that is not in memory expires without a request, a lifetime after its last change.
func TestExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		db, err := openSQLite(filepath.Join(t.TempDir(), "carts.db"))
		must(err)
		defer db.Close()
		must(createTables(t.Context(), db))
		s := &shop{name: "shop-1", db: db, lifetime: 10 * time.Second}
		s.carts = &lookupclient.State[cart]{Claim: s.claim, Write: s.write}
		kinds := map[string]lookupclient.Kind{kind: s.carts.Kind(lookupclient.Kind{IdleTimeout: time.Second, Activate: openFeed, Alarm: s.expire})}
		cluster := lookuptest.Start(t, lookuptest.Config{Servers: 1})
		member := cluster.Join(lookupclient.MemberConfig{Name: "shop-1", Kinds: kinds})

		add := func(ctx context.Context, p lookupclient.Placement) error {
			return member.Do(ctx, p.Identity, p.Epoch, func(ctx context.Context, a *lookupclient.Activation) error {
				return s.save(ctx, a, []string{"apples"})
			})
		}
		for range 2 {
			must(cluster.Client().Reach(t.Context(), placement.Identity{Kind: kind, Key: "42"}, add))
			time.Sleep(6 * time.Second)
		}
		for _, want := range []string{`["apples"]`, `[]`} {
			time.Sleep(3 * time.Second)
			var got string
			must(db.QueryRow("SELECT items FROM carts").Scan(&got))
			if got != want {
				t.Errorf("got the items %s, want %s", got, want)
			}
		}
	})
}
