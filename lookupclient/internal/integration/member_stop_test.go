package integration_test

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// Deactivate follows each successful Activate, also if the activation never became the owner.
func TestDeactivate_NeverConfirmed(t *testing.T) {
	held := &apiv1.Held{Kind: "cart", Key: "1", Epoch: 7}
	stop := &apiv1.ToMember{Message: &apiv1.ToMember_Stop{Stop: &apiv1.Stop{Held: []*apiv1.Held{held}}}}
	for name, c := range map[string]struct {
		result error
		play   func(*leaderStream, *lookupclient.Member)
		want   int32
	}{
		"rejected":               {nil, func(s *leaderStream, _ *lookupclient.Member) { s.send(outcome(s.next().GetConfirm().Held[0], false)) }, 1},
		"stopped while starting": {nil, func(s *leaderStream, _ *lookupclient.Member) { s.send(stop); s.next() }, 1},
		"closed while starting":  {nil, func(_ *leaderStream, m *lookupclient.Member) { m.Close() }, 1},
		"closed when ready":      {nil, func(s *leaderStream, m *lookupclient.Member) { s.next(); m.Close() }, 1},
		"failed":                 {errors.New("no disk"), func(s *leaderStream, _ *lookupclient.Member) { s.next() }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			var calls atomic.Int32
			withFakeLeader(t, lookupclient.Kind{
				Activate: func(context.Context, *lookupclient.Activation) error { time.Sleep(time.Second); return c.result },
				Deactivate: func(a *lookupclient.Activation, d lookupclient.Deactivation) {
					calls.Add(1)
					if d.LeaseHeld || d.Cause == nil || d.Context().Err() == nil || a.Check() == nil {
						t.Errorf("deactivation = %+v, Check = %v; want no lease, a cause and a failing Check", d, a.Check())
					}
				},
			}, func(t *testing.T, l *fakeLeader, joined func() *lookupclient.Member) {
				s := l.accept(1)
				s.send(activate(held))
				synctest.Wait()
				c.play(s, joined())
				synctest.Wait()
				before := calls.Load()
				joined().Close()
				if before != c.want || calls.Load() != c.want {
					t.Errorf("%d calls, and %d after Close, want %d", before, calls.Load(), c.want)
				}
			})
		})
	}
}

func TestDeactivate_HangsOrPanics(t *testing.T) {
	hostCarts(t, lookupclient.Kind{StopTimeout: time.Second, Deactivate: func(a *lookupclient.Activation, d lookupclient.Deactivation) {
		if a.Identity == cart(1) {
			panic("no disk")
		}
		<-d.Context().Done()
		if cause := context.Cause(d.Context()); !errors.Is(cause, lookupclient.ErrStopTimeout) || a.Check() == nil {
			t.Errorf("cause %v, Check %v; want ErrStopTimeout and an error", cause, a.Check())
		}
		time.Sleep(20 * time.Second)
	}}, func(t *testing.T, h *cartHost) {
		h.place(1)
		h.place(2)
		begin := time.Now()
		if err := h.Leave(t.Context()); err != nil || time.Since(begin) > 7*time.Second || len(h.deactivations()) != 2 {
			t.Errorf("Leave after %v: %v; %v, want nil within 7s and 2 deactivations", time.Since(begin), err, h.deactivations())
		}
		time.Sleep(20 * time.Second)
	})
}

// Each call has the whole stop timeout, however long it has waited for the others.
func TestDeactivate_Concurrency(t *testing.T) {
	var running, saved atomic.Int32
	hostCarts(t, lookupclient.Kind{StopTimeout: time.Second, Deactivate: func(a *lookupclient.Activation, _ lookupclient.Deactivation) {
		defer running.Add(-1)
		if n := running.Add(1); n > lookupclient.MaxConcurrentActivations {
			t.Errorf("%d calls are running, want at most %v", n, lookupclient.MaxConcurrentActivations)
		}
		time.Sleep(800 * time.Millisecond)
		if a.Check() == nil {
			saved.Add(1)
		}
	}}, func(t *testing.T, h *cartHost) {
		if _, err := h.client.PlaceAll(t.Context(), carts(200)); err != nil {
			t.Fatal(err)
		}
		if err := h.Leave(t.Context()); err != nil || saved.Load() != 200 {
			t.Errorf("%d were saved, Leave = %v; want 200 and nil", saved.Load(), err)
		}
	})
}

func TestKind_IdleTimeout(t *testing.T) {
	hostCarts(t, lookupclient.Kind{IdleTimeout: time.Second}, func(t *testing.T, h *cartHost) {
		for n := range 4 {
			h.place(n)
		}
		r := h.hold(1)
		for range 5 {
			time.Sleep(600 * time.Millisecond)
			_, err := private.Of(h.Member).Active(t.Context(), cart(3), 0)
			if err := errors.Join(err, h.Do(t.Context(), cart(2), 0, noWork)); err != nil {
				t.Fatal(err)
			}
		}
		h.wantDeactivation(lookupclient.ErrIdle, true)
		if h.placed(0) {
			t.Error("the unused activation is still placed")
		}
		_ = r.finish()
		if took := until(t, "it is released", func() bool { return !h.placed(1) }); took < time.Second || took > 1200*time.Millisecond {
			t.Errorf("released %v after its last request, want 1s to 1.2s", took)
		}
	})
}

func TestKind_MaxResident(t *testing.T) {
	hostCarts(t, lookupclient.Kind{MaxResident: 3}, func(t *testing.T, h *cartHost) {
		h.place(0)
		held := []*heldRequest{h.hold(0)}
		for _, n := range []int{1, 2, 1, 3} {
			if err := h.Do(t.Context(), cart(n), h.place(n), noWork); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		h.wantDeactivation(lookupclient.ErrEvicted, true)
		if h.placed(2) {
			t.Errorf("evicted %v, want the least recently used one without a request", h.deactivations())
		}

		// If all others are busy, a new activation still gets its first request.
		held = append(held, h.hold(1), h.hold(3))
		epoch := h.place(4)
		time.Sleep(200 * time.Millisecond)
		if err := h.Do(t.Context(), cart(4), epoch, noWork); err != nil {
			t.Error(err)
		}
		until(t, "the member is at its maximum", func() bool { return h.State().Held == 3 })
		for _, r := range held {
			if err := errors.Join(r.activation.Check(), r.finish()); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestKind_BadLimits(t *testing.T) {
	c, err := lookupclient.Open(lookupclient.Config{Servers: []string{"127.0.0.1:1"}}) // never dialed
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for field, kinds := range map[string][]lookupclient.Kind{
		"IdleTimeout":   {{IdleTimeout: -time.Second}, {IdleTimeout: 30}, {IdleTimeout: math.MaxInt64}},
		"StopTimeout":   {{StopTimeout: -time.Second}, {StopTimeout: 2 * time.Hour}},
		"QueueTimeout":  {{QueueTimeout: -time.Second}},
		"MaxResident":   {{MaxResident: -1}, {MaxResident: math.MaxInt}},
		"MaxActivating": {{MaxActivating: -1}, {MaxActivating: 10_001}},
		"MaxQueued":     {{MaxQueued: -1}},
	} {
		for _, kind := range kinds {
			_, err := c.Join(t.Context(), lookupclient.MemberConfig{Name: "a", Address: "a:1", Kinds: map[string]lookupclient.Kind{"cart": kind}})
			if !errors.Is(err, lookupclient.ErrInvalid) || !strings.Contains(err.Error(), "kind cart: invalid "+field) {
				t.Errorf("%+v: %v, want ErrInvalid that names %s", kind, err, field)
			}
		}
	}
}

func TestDeactivateTimeout(t *testing.T) {
	var took atomic.Int64
	save := func(_ *lookupclient.Activation, d lookupclient.Deactivation) {
		begin := time.Now()
		<-d.Context().Done()
		took.Store(int64(time.Since(begin).Round(time.Second)))
	}
	hostCarts(t, lookupclient.Kind{StopTimeout: time.Second, DeactivateTimeout: 3 * time.Second, Deactivate: save}, func(t *testing.T, h *cartHost) {
		err := h.client.Remove(t.Context(), cart(1), h.place(1), nil)
		if got := time.Duration(took.Load()); err != nil || got != 3*time.Second {
			t.Errorf("Deactivate had %v, want 3s; Remove: %v", got, err)
		}
	})
}

func TestRemove_InOwnHandler(t *testing.T) {
	hostCarts(t, lookupclient.Kind{Serial: true}, func(t *testing.T, h *cartHost) {
		h.w.keep(h.client, cart(1))
		h.place(2)
		begin := time.Now()
		err := h.Do(t.Context(), cart(1), 0, func(ctx context.Context, a *lookupclient.Activation) error {
			if err := h.client.Remove(ctx, cart(2), 0, nil); err != nil || h.placed(2) || !a.Kept() {
				t.Errorf("another identity: %v, want it removed; Kept is %t", err, a.Kept())
			}
			return h.client.Remove(ctx, a.Identity, 0, nil)
		})
		if took := time.Since(begin); err != nil || took > 500*time.Millisecond {
			t.Errorf("got %v after %v, want nil without a wait", err, took)
		}
		time.Sleep(2 * time.Second)
		if h.placed(1) || len(h.w.listKept(h.client)) != 0 {
			t.Error("the identity is still placed or kept")
		}
	})
}
