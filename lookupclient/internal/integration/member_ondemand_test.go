package integration_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// setSettleOnPlace makes carts settle on placement, so that their owner activates them on first
// use.
func setSettleOnPlace(t *testing.T, c *lookupclient.Client) {
	t.Helper()
	if _, err := apiv1.NewKindsClient(c.Conn()).SetKind(t.Context(), &apiv1.SetKindRequest{Name: "cart", Settle: "on-place", Strategy: "random-by-index"}); err != nil {
		t.Fatal(err)
	}
}

// request sends m a request for id under any epoch, and returns the activation that has served it.
func request(ctx context.Context, m *lookupclient.Member, id placement.Identity) (served *lookupclient.Activation, err error) {
	err = m.Do(ctx, id, 0, func(_ context.Context, a *lookupclient.Activation) error {
		served = a
		return nil
	})
	return served, err
}

// reachLocally is like request, but places id as often as necessary. m must be the only member.
func reachLocally(ctx context.Context, c *lookupclient.Client, m *lookupclient.Member, id placement.Identity) (served *lookupclient.Activation, err error) {
	err = c.Reach(ctx, id, func(ctx context.Context, _ lookupclient.Placement) (err error) {
		served, err = request(ctx, m, id)
		return err
	})
	return served, err
}

// A removal races with the owner's first use of an identity. In either order, no member acts on a
// released placement.
func TestActivate_RacesWithRemove(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		members := map[placement.MemberID]*lookupclient.Member{"a": w.member("a", nil), "b": w.member("b", nil)}
		c := w.client("client")
		setSettleOnPlace(t, c)
		for _, h := range []string{"a", "b", "client"} {
			w.c.Network.Delay(h, "s1", time.Millisecond)
			w.c.Network.Delay("s1", h, time.Millisecond)
		}
		rng := rand.New(rand.NewPCG(1, 1))
		for i := range longtest.Rounds(500, 100) {
			p, _, err := c.Place(t.Context(), cart(i))
			if err != nil {
				t.Fatal(err)
			}
			used := make(chan *lookupclient.Activation, 1)
			wait := time.Duration(rng.Int64N(int64(4 * time.Millisecond)))
			go func() {
				time.Sleep(wait)
				a, err := request(t.Context(), members[p.Member], cart(i))
				if err != nil && !errors.Is(err, lookupclient.ErrGone) {
					t.Errorf("activate: %v", err)
				}
				used <- a
			}()
			if err := c.Remove(t.Context(), cart(i), p.Epoch, nil); err != nil {
				t.Fatal(err)
			}
			if a := <-used; a != nil && a.Epoch == p.Epoch && a.Check() == nil {
				t.Fatalf("%v was removed after %v, and %s acts on it", cart(i), wait, p.Member)
			}
			q, _, err := c.Place(t.Context(), cart(i)) // the next owner must be the only one that acts
			if err != nil {
				t.Fatal(err)
			}
			if a, err := request(t.Context(), members[q.Member], cart(i)); err != nil || a.Epoch != q.Epoch {
				t.Fatalf("request to the next owner = %+v, %v; want epoch %d", a, err, q.Epoch)
			}
		}
	})
}

// If a member leaves during Activate, the caller gets ErrLeaving, not the error of the interrupted
// callback.
func TestActivate_DuringLeave(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		a := w.member("a", func(c *lookupclient.MemberConfig) {
			c.Kinds["cart"] = lookupclient.Kind{Activate: func(ctx context.Context, _ *lookupclient.Activation) error {
				<-ctx.Done()
				return errors.New("the connection to the database was lost")
			}}
		})
		c := w.client("client")
		setSettleOnPlace(t, c)
		if _, _, err := c.Place(t.Context(), cart(1)); err != nil {
			t.Fatal(err)
		}
		left := make(chan error, 1)
		time.AfterFunc(time.Second, func() { left <- a.Leave(context.Background()) })
		if _, err := request(t.Context(), a, cart(1)); !errors.Is(err, lookupclient.ErrLeaving) && !errors.Is(err, lookupclient.ErrClosed) { // it may have left by now
			t.Errorf("activate: %v, want ErrLeaving or ErrClosed", err)
		}
		if err := <-left; err != nil {
			t.Errorf("leave: %v", err)
		}
	})
}

// An identity whose activation failed is requested again before the cluster has the failure report.
// It is placed again.
func TestActivate_AfterFailure(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	bubble(t, 3, func(t *testing.T, w *world) {
		var begun atomic.Int64
		a := w.member("a", func(c *lookupclient.MemberConfig) {
			c.Kinds["cart"] = lookupclient.Kind{Run: w.run("a"), Activate: func(context.Context, *lookupclient.Activation) error {
				if begun.Add(1) == 1 {
					return errors.New("no disk")
				}
				return nil
			}}
		})
		c := w.client("client")
		setSettleOnPlace(t, c)
		p, _, err := c.Place(t.Context(), cart(1))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := request(t.Context(), a, cart(1)); err == nil || !strings.HasSuffix(err.Error(), "no disk") {
			t.Fatalf("activate: %v, want the callback's error", err)
		}
		x, err := reachLocally(t.Context(), c, a, cart(1))
		if err != nil || x.Epoch <= p.Epoch {
			t.Fatalf("second request = %+v, %v; want an epoch after %d", x, err, p.Epoch)
		}
		time.Sleep(time.Minute)
		if q, err := c.Lookup(t.Context(), cart(1)); err != nil || q.Epoch != x.Epoch || x.Check() != nil {
			t.Errorf("a minute later, Lookup = %+v, %v; want epoch %d, whose Check = %v", q, err, x.Epoch, x.Check())
		}
	})
}

// If a request arrives while the activation is stopping, the identity is placed again after it has
// stopped.
func TestActivate_DuringStop(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		a := w.member("a", func(c *lookupclient.MemberConfig) {
			run := w.run("a")
			c.Kinds["cart"] = lookupclient.Kind{Run: func(a *lookupclient.Activation) {
				run(a)
				time.Sleep(time.Second) // save the state
			}}
		})
		c := w.client("client")
		setSettleOnPlace(t, c)
		x, err := reachLocally(t.Context(), c, a, cart(1))
		if err != nil {
			t.Fatal(err)
		}
		removed := make(chan error, 1)
		go func() { removed <- c.Remove(t.Context(), cart(1), 0, nil) }()
		<-x.Context().Done()
		time.Sleep(500 * time.Millisecond)
		begin := time.Now()
		y, err := reachLocally(t.Context(), c, a, cart(1))
		if took := time.Since(begin); err != nil || y.Epoch <= x.Epoch || y.Check() != nil || took > time.Second {
			t.Errorf("second request = %+v, %v after %v; want a later epoch within 1s", y, err, took)
		}
		if err := <-removed; err != nil {
			t.Errorf("remove: %v", err)
		}
	})
}

// A request arrives after the activation has ended on its own, while its release is in flight.
func TestActivate_DuringRelease(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		idle := make(chan struct{})
		a := w.member("a", func(c *lookupclient.MemberConfig) {
			c.Kinds["cart"] = lookupclient.Kind{Run: func(a *lookupclient.Activation) {
				select {
				case <-idle:
				case <-a.Context().Done():
				}
			}}
		})
		c := w.client("client")
		setSettleOnPlace(t, c)
		x, err := reachLocally(t.Context(), c, a, cart(1))
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range w.c.Servers { // the member is in another region
			w.c.Network.Delay("a", s.Host, 20*time.Millisecond)
			w.c.Network.Delay(s.Host, "a", 20*time.Millisecond)
		}
		time.AfterFunc(10*time.Millisecond, func() { close(idle) })
		begin := time.Now()
		y, err := reachLocally(t.Context(), c, a, cart(1))
		for err == nil && y == x && x.Check() == nil { // it had not ended yet
			time.Sleep(time.Millisecond)
			y, err = reachLocally(t.Context(), c, a, cart(1))
		}
		if took := time.Since(begin); err != nil || y.Epoch <= x.Epoch || took > time.Second {
			t.Errorf("second request = %+v, %v after %v; want a later epoch within 1s", y, err, took)
		}
	})
}

// A member is partitioned while it prepares an activation, and another member is chosen. Check
// never succeeds on both concurrently. A released activation has no lease left.
func TestActivation_CheckFailsUntilConfirmed(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		begun, acts := make(chan *lookupclient.Activation, 2), make(chan *lookupclient.Activation, 2)
		names := make(chan string, 2)
		for _, name := range []string{"a", "b"} {
			w.member(name, func(c *lookupclient.MemberConfig) {
				c.Kinds["cart"] = lookupclient.Kind{
					Activate: func(_ context.Context, a *lookupclient.Activation) error {
						names <- name
						begun <- a
						if len(begun) == 1 {
							time.Sleep(4 * time.Second)
						}
						return nil
					},
					Run: func(a *lookupclient.Activation) {
						acts <- a
						<-a.Context().Done()
						if a.LeaseLeft() <= 0 {
							t.Error("a stopping activation has no lease left to save its state")
						}
					},
				}
			})
		}
		c := w.client("client")
		go func() { _, _, _ = c.Place(context.Background(), cart(1)) }()
		name := <-names
		time.Sleep(3 * time.Second)
		w.isolate(name, true)
		x, old := <-acts, <-begun
		if x.Epoch <= old.Epoch || x.Check() != nil || x.LeaseLeft() <= 0 {
			t.Errorf("the next activation has epoch %d after %d, Check = %v, %v left; want a valid later one", x.Epoch, old.Epoch, x.Check(), x.LeaseLeft())
		}
		if old.Context().Err() != nil {
			t.Errorf("the partitioned member lost its lease too early for this test")
		}
		if old.Check() == nil || old.LeaseLeft() != 0 {
			t.Errorf("the unconfirmed activation may act for %v, want Check to fail", old.LeaseLeft())
		}
		if err := c.Remove(t.Context(), cart(1), 0, nil); err != nil {
			t.Error(err)
		}
		if x.Check() == nil || x.LeaseLeft() != 0 {
			t.Errorf("after the removal: Check = %v, %v left; want an error and 0", x.Check(), x.LeaseLeft())
		}
		w.isolate(name, false)
		time.Sleep(10 * time.Second)
	})
}
