package integration_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

func TestLeaseLost_NoticeAndRejoin(t *testing.T) {
	for name, c := range map[string]struct{ noRejoin, expired bool }{
		"partition": {}, "partition, no rejoin": {noRejoin: true}, "expired": {expired: true}, "expired, no rejoin": {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, w *world) {
				var notices atomic.Int32
				m := w.member("a", func(config *lookupclient.MemberConfig) {
					config.NoRejoin, config.OnLeaseLost = c.noRejoin, func() { notices.Add(1) }
				})
				client := w.client("client")
				synctest.Wait()
				first := m.State().Incarnation
				if !c.expired {
					w.isolate("a", true)
				} else if _, err := apiv1.NewMembersClient(client.Conn()).ExpireMember(t.Context(), &apiv1.ExpireMemberRequest{Name: "a"}); err != nil {
					t.Fatal(err)
				}
				until(t, "it is notified", func() bool { return notices.Load() > 0 })
				w.isolate("a", false)
				time.Sleep(15 * time.Second)
				_, _, err := client.Place(t.Context(), cart(1))
				if c.noRejoin {
					<-m.Done()
					if !errors.Is(m.Err(), lookupclient.ErrLeaseLost) || !errors.Is(err, lookupclient.ErrNoMember) {
						t.Errorf("the member's error: %v; place: %v, want ErrLeaseLost and ErrNoMember", m.Err(), err)
					}
				} else if previous := m.State().Previous; errors.Join(err, m.Leave(t.Context())) != nil || previous != first {
					t.Errorf("place: %v; previous incarnation %d, want %d", err, previous, first)
				}
				synctest.Wait()
				if notices.Load() != 1 {
					t.Errorf("%d notices, want 1", notices.Load())
				}
			})
		})
	}
}

func TestDeclareStopped_AfterRestart(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		old, c := w.member("a", nil), w.client("client")
		before, _, err := c.Place(t.Context(), cart(1))
		if err != nil {
			t.Fatal(err)
		}
		other, m := w.member("b", nil), w.member("a", nil)
		synctest.Wait()
		previous := old.State().Incarnation
		for what, inc := range map[string]placement.Incarnation{"another name": other.State().Incarnation, "itself": m.State().Incarnation, "a later one": 1 << 60} {
			if err := m.DeclareStopped(t.Context(), inc); !errors.Is(err, lookupclient.ErrInvalid) {
				t.Errorf("%s: %v, want ErrInvalid", what, err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if err := m.DeclareStopped(ctx, previous); !errors.Is(err, context.DeadlineExceeded) || old.State().Held != 1 {
			t.Fatalf("an incarnation that is connected: %v, %+v; want DeadlineExceeded and its activation intact", err, old.State())
		}

		old.Close()
		begin := time.Now()
		for _, inc := range []placement.Incarnation{previous, previous, 0} {
			if err := m.DeclareStopped(t.Context(), inc); err != nil {
				t.Fatal(err)
			}
		}
		if p, _, err := c.Place(t.Context(), cart(1)); err != nil || p.Epoch <= before.Epoch || time.Since(begin) > time.Second {
			t.Errorf("after %v: %+v, %v; want a later epoch within 1s", time.Since(begin), p, err)
		}
	})
}

// The member declares its own incarnation stopped only after that incarnation's callbacks return.
func TestDeclareStopped_WaitsForCallbacks(t *testing.T) {
	release := func(*lookupclient.Activation, lookupclient.Deactivation) { time.Sleep(3 * time.Second) }
	withFakeLeader(t, lookupclient.Kind{Deactivate: release}, func(t *testing.T, l *fakeLeader, joined func() *lookupclient.Member) {
		s := l.accept(1)
		s.send(activate(&apiv1.Held{Kind: "cart", Key: "1", Epoch: 7}))
		s.send(outcome(s.next().GetConfirm().Held[0], true))
		s.send(&apiv1.ToMember{Message: &apiv1.ToMember_Gone{Gone: &apiv1.Gone{}}})
		begin := time.Now()
		s = l.accept(2)
		m, result := joined(), make(chan error, 1)
		go func() { result <- m.DeclareStopped(t.Context(), m.State().Previous) }()
		for range 2 { // it is repeated until the leader responds
			if got := s.next(); got.GetDeclareStopped().GetIncarnation() != 1 || time.Since(begin) < 3*time.Second {
				t.Fatalf("after %v: %v, want DeclareStopped of incarnation 1 after at least 3s", time.Since(begin), got)
			}
		}
		s.send(&apiv1.ToMember{Message: &apiv1.ToMember_DeclaredStopped{DeclaredStopped: &apiv1.DeclaredStopped{Incarnation: 1}}})
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}

// A new leader assumes a full lease for an incarnation that has in fact expired during the outage.
// With the member's own declaration, it waits only for the read leases of its predecessor.
func TestDeclareStopped_AfterOutage(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	gap := func(declare bool) (took time.Duration) {
		bubble(t, 3, func(t *testing.T, w *world) {
			var m atomic.Pointer[lookupclient.Member]
			m.Store(w.member("a", func(c *lookupclient.MemberConfig) {
				if !declare {
					c.OnLeaseLost = func() { <-t.Context().Done() } // the declaration waits for it
				}
			}))
			c := w.client("client")
			before, _, err := c.Place(t.Context(), cart(1))
			if err != nil {
				t.Fatal(err)
			}
			for _, cut := range []bool{true, false} {
				time.Sleep(10 * time.Second)
				for _, s := range w.c.Servers {
					w.isolate(s.Host, cut)
				}
			}
			until(t, "it has rejoined", func() bool { return m.Load().State().Server != "" })
			c = w.client("other") // the first one may still be backing off
			took = until(t, "it has a new owner", func() bool {
				p, _, err := c.Place(t.Context(), cart(1))
				return err == nil && p.Epoch > before.Epoch
			})
		})
		return took
	}
	with, without := gap(true), gap(false)
	if with > without-1500*time.Millisecond {
		t.Errorf("the identity was free %v after the member rejoined, and %v without the declaration; want a gain of at least 1.5s", with, without)
	}
}

// The leader never responds to the member's own declaration.
func TestDeclareStopped_GivesUp(t *testing.T) {
	withFakeLeader(t, lookupclient.Kind{}, func(t *testing.T, l *fakeLeader, _ func() *lookupclient.Member) {
		l.accept(1).grantNoTime.Store(true)
		s := l.accept(2)
		time.Sleep(3 * fakeTTL)
		n := len(s.inbox)
		time.Sleep(fakeTTL)
		if n == 0 || len(s.inbox) != n || s.next().GetDeclareStopped().GetIncarnation() != 1 {
			t.Errorf("%d messages, and later %d; want declarations that stop", n, len(s.inbox))
		}
	})
}

// The cluster ends an incarnation whose Leave has released nothing yet.
func TestLeaseLost_DuringLeave(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		var notices atomic.Int32
		release := make(chan struct{})
		defer close(release)
		m := w.member("a", func(c *lookupclient.MemberConfig) {
			c.OnLeaseLost = func() { notices.Add(1) }
			c.Now = func() time.Duration { return time.Hour } // only the leader notices the expiry
			c.LeaveRate = 1
			c.Kinds["cart"] = lookupclient.Kind{Deactivate: func(a *lookupclient.Activation, d lookupclient.Deactivation) {
				<-d.Context().Done()
				if a.Identity == cart(1) {
					<-release
				}
			}}
		})
		if _, err := w.client("client").PlaceAll(t.Context(), []placement.Identity{cart(1), cart(2)}); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 9*time.Second)
		defer cancel()
		err := m.Leave(ctx)
		e, ok := errors.AsType[*lookupclient.LeaveError](err)
		if !ok || len(e.Left) != 2 || !errors.Is(err, lookupclient.ErrLeaseLost) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Leave: got %v, want both carts and both causes", err)
		}
		if notices.Load() != 1 {
			t.Errorf("%d notices, want 1", notices.Load())
		}
	})
}
