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

// lobby has a field with text methods, and two that JSON may not restore.
type lobby struct {
	Server  netip.Addr
	Opened  time.Time
	Players map[int]bool `json:",omitempty"`
	key     string
}

// Each change gets a prepared value, and a wrapper of the Store does not keep them from sharing a write.
func TestState_PrepareWithAWrappedStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lobbies := openWith[lobby](t, newSite(t, subject{driver: "sqlite"}), sqlstate.Options{})
		writes := 0
		lobbies.Store = wrappedStore[lobby]{lobbies.Store, func(write func() error) error {
			writes++
			return write()
		}}
		lobbies.Prepare = func(id placement.Identity, v *lobby) {
			v.key = id.Key
			if v.Players == nil {
				v.Players = map[int]bool{}
			}
		}
		c := lookuptest.Start(t, lookuptest.Config{Servers: 1})
		kinds := map[string]lookupclient.Kind{"cart": lobbies.Kind(lookupclient.Kind{})}
		h := &host{client: c.Client(), member: c.Join(lookupclient.MemberConfig{Name: "m", Kinds: kinds})}
		reopen := func(ctx context.Context, a *lookupclient.Activation) error {
			_, err := lobbies.Batch(ctx, a, func(v *lobby) error {
				if v.key != "1" {
					t.Errorf("a change got the key %q, want 1", v.key)
				}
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
