package integration_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
)

// atBothLevels runs f in a cluster of one server, before and after its upgrade is finalized.
func atBothLevels(t *testing.T, f func(t *testing.T, w *world, finalized bool)) {
	for _, level := range []uint32{fsm.LifecycleLevel, fsm.FeatureLevel} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			bubbleWith(t, 1, func(c *raftnode.Config) { c.Seams.FeatureLevel = level }, func(t *testing.T, w *world) {
				f(t, w, level >= fsm.FinalizedLevel)
			})
		})
	}
}

func (w *world) setCarts(c *lookupclient.Client, u lookupclient.KindUpdate) {
	w.t.Helper()
	if _, err := c.SetKind(w.t.Context(), "cart", u); err != nil {
		w.t.Fatal(err)
	}
}

// cartsByMember returns how many placements each member has.
func (w *world) cartsByMember() map[placement.MemberID]int {
	owned := map[placement.MemberID]int{}
	for p := range w.c.Save().Placements() {
		if p.Owner != nil {
			owned[p.Owner.ID]++
		}
	}
	return owned
}

// Each member activates 4 identities a second, and callers ask for 8. The newcomer is the least
// loaded throughout.
func TestAdmission_ScaleOut(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	atBothLevels(t, func(t *testing.T, w *world, _ bool) {
		c := w.clientWith("client", func(c *lookupclient.Config) { c.Timeout, c.Attempts = 5*time.Second, 1 })
		w.setCarts(c, lookupclient.KindUpdate{Strategy: "least-loaded"})
		var slow atomic.Bool
		kind := hostCart(lookupclient.Kind{MaxActivating: 4, Activate: func(ctx context.Context, a *lookupclient.Activation) error {
			if !slow.Load() {
				return nil
			}
			return slowKind(time.Second).Activate(ctx, a)
		}})
		for _, name := range []string{"a", "b", "c"} {
			w.member(name, kind)
		}
		if _, err := c.PlaceAll(t.Context(), carts(300)); err != nil {
			t.Fatal(err)
		}
		slow.Store(true)
		w.member("d", kind)
		const rate, seconds = 8, 15
		var calls sync.WaitGroup
		for i := range rate * seconds {
			time.Sleep(time.Second / rate)
			calls.Go(func() {
				if _, _, err := c.Place(t.Context(), cart(1000+i)); err != nil {
					t.Errorf("call %d: %v", i, err)
				}
			})
		}
		calls.Wait()
		if got := w.cartsByMember()["d"]; got < 4*seconds*9/10 {
			t.Errorf("the newcomer got %d identities, want about %d", got, 4*seconds)
		}
	})
}

func TestAdmission_BatchAvoidsSaturatedMember(t *testing.T) {
	for _, strategy := range placement.StrategyNames() {
		t.Run(strategy, func(t *testing.T) {
			atBothLevels(t, func(t *testing.T, w *world, finalized bool) {
				c := w.clientWith("client", func(c *lookupclient.Config) { c.Timeout, c.Attempts = 2*time.Second, 1 })
				if strategy == "balanced" && !finalized {
					_, err := c.SetKind(t.Context(), "cart", lookupclient.KindUpdate{Strategy: strategy})
					if e, ok := errors.AsType[*lookupclient.Error](err); !ok || e.Reason != apiv1.ReasonUnsupportedVersion {
						t.Errorf("got %v, want UNSUPPORTED_VERSION", err)
					}
					return
				}
				w.setCarts(c, lookupclient.KindUpdate{Strategy: strategy})
				slow := slowKind(time.Second)
				slow.MaxActivating = 1
				w.member("slow", hostCart(slow))
				var first sync.WaitGroup
				defer first.Wait()
				first.Go(func() { _, _ = c.PlaceAll(t.Context(), carts(8)) }) // fills its queue
				time.Sleep(900 * time.Millisecond)
				w.member("fast", idleCarts)
				results, err := c.PlaceAll(t.Context(), carts(108)[8:])
				if err != nil {
					t.Fatal(err)
				}
				for _, r := range results {
					if r.Err != nil || r.Placement.Member != "fast" {
						t.Fatalf("got %+v, want a placement on the fast member", r)
					}
				}
			})
		})
	}
}

func TestMinMembers_AfterAllCrashed(t *testing.T) {
	for name, crash := range map[string]func(*world, []*lookupclient.Member){
		"killed": func(_ *world, members []*lookupclient.Member) {
			for _, m := range members {
				m.Close()
			}
		},
		"with the server": func(w *world, members []*lookupclient.Member) {
			w.c.Servers[0].Kill()
			for _, m := range members {
				m.Close()
			}
			w.c.Servers[0].Start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			atBothLevels(t, func(t *testing.T, w *world, finalized bool) {
				ctx, c := t.Context(), w.client("client")
				w.setCarts(c, lookupclient.KindUpdate{MinMembers: new(3)})
				var members []*lookupclient.Member
				for _, name := range []string{"a", "b", "c"} { // their leases expire at different times
					members = append(members, w.member(name, idleCarts))
					time.Sleep(400 * time.Millisecond)
				}
				if _, err := c.PlaceAllWith(ctx, carts(60), keepOption); err != nil {
					t.Fatal(err)
				}
				crash(w, members)
				w.member("a", idleCarts)
				time.Sleep(12 * time.Second)
				if _, _, err := c.Place(ctx, cart(-1)); !errors.Is(err, lookupclient.ErrTooFewMembers) {
					t.Errorf("place with one member back: %v, want ErrTooFewMembers", err)
				}
				if k, _, err := c.Kind(ctx, "cart"); err != nil || k.AwaitsMembers != finalized {
					t.Errorf("the kind is shown as waiting: %t, %v; want %t", k.AwaitsMembers, err, finalized)
				}
				w.member("b", idleCarts)
				w.member("c", idleCarts)
				time.Sleep(3 * time.Second)
				if got := w.cartsByMember(); got["a"]+got["b"]+got["c"] != 60 || got["a"] > 30 {
					t.Errorf("the members own %v, want all 60, and at most 30 on the first", got)
				}
			})
		})
	}
}

// The members that remain own nothing, which must not count as an outage.
func TestMinMembers_SurvivorsTakeOver(t *testing.T) {
	atBothLevels(t, func(t *testing.T, w *world, _ bool) {
		c := w.client("client")
		w.setCarts(c, lookupclient.KindUpdate{MinMembers: new(2)})
		members := map[placement.MemberID]*lookupclient.Member{"a": w.member("a", idleCarts), "b": w.member("b", idleCarts)}
		p, _, err := c.PlaceWith(t.Context(), cart(1), keepOption)
		if err != nil {
			t.Fatal(err)
		}
		members[p.Member].Close()
		time.Sleep(8 * time.Second)
		if got, err := c.Lookup(t.Context(), cart(1)); err != nil || got.Member == p.Member {
			t.Errorf("after the death of %s: got %+v, %v; want it on the other member", p.Member, got, err)
		}
	})
}

func TestRemove_OutdatedEpochWithoutOwner(t *testing.T) {
	atBothLevels(t, func(t *testing.T, w *world, _ bool) {
		ctx, c, m := t.Context(), w.client("client"), w.member("a", idleCarts)
		p, _, err := c.PlaceWith(ctx, cart(1), keepOption)
		if err = errors.Join(err, m.Leave(ctx)); err != nil {
			t.Fatal(err)
		}
		if err := c.Remove(ctx, cart(1), p.Epoch, nil); !errors.Is(err, lookupclient.ErrFenced) || len(w.listKept(c)) != 1 {
			t.Errorf("got %v and %d kept, want ErrFenced and 1", err, len(w.listKept(c)))
		}
	})
}

// The member gets no order for these placements. It releases those that never have a request, also
// after a leader change, and retains one that is in use and one that is kept.
func TestIdleTimeout_NeverActivated(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		const timeout = 10 * time.Second
		ctx, c := t.Context(), w.client("client")
		w.setCarts(c, lookupclient.KindUpdate{Settle: placement.SettleOnPlace})
		m := w.member("a", hostCart(lookupclient.Kind{IdleTimeout: timeout}))
		if _, err := c.PlaceAll(ctx, carts(20)); err != nil {
			t.Fatal(err)
		}
		w.keep(c, cart(0))
		old := w.c.Leader(nil)
		old.Stop()
		w.c.Leader(old)
		useFor := func(d time.Duration) {
			for range d / time.Second {
				time.Sleep(time.Second)
				if err := m.Do(ctx, cart(1), 0, func(context.Context, *lookupclient.Activation) error { return nil }); err != nil {
					t.Fatal(err)
				}
			}
		}
		useFor(timeout / 2)
		if got := w.cartsByMember()["a"]; got != 20 {
			t.Errorf("%d placements before the timeout, want 20", got)
		}
		useFor(timeout + 2*time.Second)
		if got := w.cartsByMember()["a"]; got != 2 {
			t.Errorf("%d placements after the timeout, want 2", got)
		}
	})
}
