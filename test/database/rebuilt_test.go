//go:build linux

package database

import (
	"context"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// lobby has a field with text methods, but no cache.
type lobby struct {
	Server  netip.Addr
	Opened  time.Time
	Players map[int]bool `json:",omitempty"`
}

// A helper that counts writes returns a new State, as it could in release 0.7.0.
func TestRebuiltState_KeepsEmptyMapsAndSharesWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opened := openWith[lobby](t, newSite(t, subject{driver: "sqlite"}), sqlstate.Options{})
		writes := 0
		lobbies := &lookupclient.State[lobby]{Claim: opened.Claim}
		lobbies.Write = func(ctx context.Context, id placement.Identity, epoch placement.Epoch, v lobby) error {
			writes++
			return opened.Write(ctx, id, epoch, v)
		}
		c := lookuptest.Start(t, lookuptest.Config{Servers: 1})
		kinds := map[string]lookupclient.Kind{"cart": lobbies.Kind(lookupclient.Kind{})}
		h := &host{client: c.Client(), member: c.Join(lookupclient.MemberConfig{Name: "m", Kinds: kinds})}
		reopen := func(ctx context.Context, a *lookupclient.Activation) error {
			_, err := lobbies.Batch(ctx, a, func(v *lobby) error {
				*v = lobby{Server: netip.IPv6Loopback(), Opened: time.Now(), Players: map[int]bool{1: true}}
				return nil
			})
			return err
		}

		var requests sync.WaitGroup
		_, err := h.do(t, 1, func(_ context.Context, a *lookupclient.Activation) error {
			for range 5 {
				requests.Go(func() {
					if err := a.Do(t.Context(), reopen); err != nil {
						t.Error(err)
					}
				})
			}
			time.Sleep(time.Millisecond)
			return nil
		})
		requests.Wait()
		check(t, err)
		if writes != 1 {
			t.Errorf("got %d writes, want 1", writes)
		}

		_, err = h.do(t, 1, func(ctx context.Context, a *lookupclient.Activation) error {
			v, err := lobbies.Update(ctx, a, func(v *lobby) error { clear(v.Players); return nil })
			if v.Players == nil {
				t.Error("the emptied map is nil, so the next assignment would panic")
			}
			return err
		})
		check(t, err)
	})
}
