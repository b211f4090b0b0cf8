package integration_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// Requests for an identity that does not exist fail quickly, and leave nothing behind.
func TestNoSuchIdentity(t *testing.T) {
	for name, onPlace := range map[string]bool{"confirmed": false, "settled on placement": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, w *world) {
				var calls atomic.Int32
				var exists atomic.Bool
				kind := lookupclient.Kind{Activate: func(context.Context, *lookupclient.Activation) error {
					calls.Add(1)
					time.Sleep(10 * time.Millisecond)
					if exists.Load() {
						return nil
					}
					return fmt.Errorf("secret table: %w", lookupclient.ErrNoSuchIdentity)
				}}
				members := map[placement.MemberID]*lookupclient.Member{}
				for _, name := range []placement.MemberID{"a", "b"} {
					members[name] = w.member(string(name), func(c *lookupclient.MemberConfig) { c.Kinds["cart"], c.Capacity = kind, 1 })
				}
				c := w.client("client")
				if onPlace {
					setSettleOnPlace(t, c)
				}
				reach := func(n int) error {
					return c.Reach(t.Context(), cart(n), func(ctx context.Context, p lookupclient.Placement) error {
						return members[p.Member].Do(ctx, p.Identity, p.Epoch, func(context.Context, *lookupclient.Activation) error { return nil })
					})
				}
				wantUnknown := func(n int) {
					err := reach(n)
					if !errors.Is(err, lookupclient.ErrNoSuchIdentity) || errors.Is(err, lookupclient.ErrGone) || strings.Contains(err.Error(), "secret") {
						t.Errorf("cart %d: got %v, want only ErrNoSuchIdentity", n, err)
					}
				}
				for i := range 30 {
					wantUnknown(i % 3)
				}
				if calls.Load() != 30 {
					t.Errorf("30 requests called Activate %d times", calls.Load())
				}
				var callers sync.WaitGroup
				for range 8 {
					callers.Go(func() {
						for range 5 {
							wantUnknown(1)
						}
					})
				}
				callers.Wait()
				exists.Store(true)
				if err := reach(1); err != nil || len(w.blocks(c))+len(w.unhealthy(c)) != 0 {
					t.Errorf("once it exists: %v, blocks %v, unhealthy %v; want none", err, w.blocks(c), w.unhealthy(c))
				}
			})
		})
	}
}
