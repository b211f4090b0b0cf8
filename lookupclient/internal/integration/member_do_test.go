package integration_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

// cartHost is a member that hosts carts and records their deactivations.
type cartHost struct {
	*lookupclient.Member
	t      *testing.T
	w      *world
	client *lookupclient.Client

	mu    sync.Mutex
	ended []cartEnd
}

type cartEnd struct {
	id placement.Identity
	lookupclient.Deactivation
}

// hostCarts runs f with one server and a member "a" that hosts carts as kind.
func hostCarts(t *testing.T, kind lookupclient.Kind, f func(t *testing.T, h *cartHost)) {
	t.Helper()
	bubble(t, 1, func(t *testing.T, w *world) {
		h := &cartHost{t: t, w: w, client: w.client("client")}
		k := kind
		k.Deactivate = func(a *lookupclient.Activation, d lookupclient.Deactivation) {
			h.mu.Lock()
			h.ended = append(h.ended, cartEnd{a.Identity, d})
			h.mu.Unlock()
			if kind.Deactivate != nil {
				kind.Deactivate(a, d)
			}
		}
		h.Member = w.member("a", func(c *lookupclient.MemberConfig) { c.Kinds["cart"] = k })
		f(t, h)
	})
}

func (h *cartHost) place(n int) placement.Epoch {
	h.t.Helper()
	p, _, err := h.client.Place(h.t.Context(), cart(n))
	if err != nil {
		h.t.Fatal(err)
	}
	return p.Epoch
}

func (h *cartHost) placed(n int) bool {
	_, err := h.client.Lookup(h.t.Context(), cart(n))
	return err == nil
}

func (h *cartHost) deactivations() []cartEnd {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.ended)
}

// wantDeactivation checks that there was exactly one deactivation.
func (h *cartHost) wantDeactivation(cause error, leaseHeld bool) {
	h.t.Helper()
	synctest.Wait()
	if d := h.deactivations(); len(d) != 1 || !errors.Is(d[0].Cause, cause) || d[0].LeaseHeld != leaseHeld {
		h.t.Errorf("deactivations: %+v, want one for %q with LeaseHeld %t", d, cause, leaseHeld)
	}
}

// heldRequest is a request whose handler runs until finish is called.
type heldRequest struct {
	ctx        context.Context
	activation *lookupclient.Activation
	finish     func() error
}

func (h *cartHost) hold(n int) *heldRequest {
	h.t.Helper()
	started, release, result := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	r := &heldRequest{finish: func() error { close(release); return <-result }}
	go func() {
		result <- h.Do(context.Background(), cart(n), 0, func(ctx context.Context, a *lookupclient.Activation) error {
			r.ctx, r.activation = ctx, a
			close(started)
			<-release
			return nil
		})
	}()
	select {
	case <-started:
	case err := <-result:
		h.t.Fatalf("the handler did not start: %v", err)
	}
	return r
}

func noWork(context.Context, *lookupclient.Activation) error { return nil }

func TestDo_GracefulStopWaits(t *testing.T) {
	for name, c := range map[string]struct {
		stop  func(*cartHost, *lookupclient.Activation)
		cause error
	}{
		"remove": {func(h *cartHost, _ *lookupclient.Activation) { _ = h.client.Remove(h.t.Context(), cart(1), 0, nil) }, lookupclient.ErrStopRequested},
		"leave":  {func(h *cartHost, _ *lookupclient.Activation) { _ = h.Leave(h.t.Context()) }, lookupclient.ErrLeaving},
		"stop":   {func(_ *cartHost, a *lookupclient.Activation) { a.Stop() }, lookupclient.ErrStopped},
	} {
		t.Run(name, func(t *testing.T) {
			var runReturned atomic.Bool
			hostCarts(t, lookupclient.Kind{
				Run: func(a *lookupclient.Activation) {
					<-a.Context().Done()
					time.Sleep(time.Second)
					runReturned.Store(true)
				},
				Deactivate: func(a *lookupclient.Activation, d lookupclient.Deactivation) {
					if !runReturned.Load() {
						t.Error("Deactivate was called before Run returned")
					}
					time.Sleep(2 * time.Second)
					if a.Check() != nil || a.LeaseLeft() <= 0 || d.Context().Err() != nil {
						t.Errorf("Deactivate cannot save: %v, %v, %v", a.Check(), a.LeaseLeft(), d.Context().Err())
					}
				},
			}, func(t *testing.T, h *cartHost) {
				h.place(1)
				r := h.hold(1)
				a := r.activation
				go c.stop(h, a)
				<-a.Stopping()
				time.Sleep(3 * time.Second)
				if err := errors.Join(r.ctx.Err(), a.Context().Err(), a.Check()); err != nil || a.LeaseLeft() <= 0 {
					t.Errorf("the handler cannot act: %v, lease %v", err, a.LeaseLeft())
				}
				_, err := private.Of(h.Member).Active(t.Context(), cart(1), 0)
				if doErr := h.Do(t.Context(), cart(1), 0, noWork); !errors.Is(doErr, lookupclient.ErrGone) || !errors.Is(err, lookupclient.ErrGone) {
					t.Errorf("new requests: %v; %v, want ErrGone for both", doErr, err)
				}
				if !h.placed(1) || len(h.deactivations()) != 0 {
					t.Fatal("the activation stopped while a handler was running")
				}
				if err := r.finish(); err != nil {
					t.Fatal(err)
				}
				if took := until(t, "it is released", func() bool { return !h.placed(1) }); took < 3*time.Second {
					t.Errorf("released after %v, before Run and Deactivate returned; want at least 3s", took)
				}
				h.wantDeactivation(c.cause, true)
				if a.Check() == nil || a.LeaseLeft() != 0 {
					t.Error("Check succeeded or the lease remains after the release")
				}
			})
		})
	}
}

func TestDo_Errors(t *testing.T) {
	hostCarts(t, lookupclient.Kind{}, func(t *testing.T, h *cartHost) {
		epoch := h.place(1)
		never := func(context.Context, *lookupclient.Activation) error { return errors.New("it ran") }
		for name, err := range map[string]error{
			"older epoch": h.Do(t.Context(), cart(1), epoch-1, never),
			"later epoch": h.Do(t.Context(), cart(1), epoch+1, never),
			"not placed":  h.Do(t.Context(), cart(2), 0, never),
			"other kind":  h.Do(t.Context(), placement.Identity{Kind: "user", Key: "1"}, 0, never),
			"invalid":     h.Do(t.Context(), placement.Identity{Kind: "cart", Key: "\xff"}, 0, never),
			"zero member": new(lookupclient.Member).Do(t.Context(), cart(1), 0, never),
		} {
			if !errors.Is(err, lookupclient.ErrGone) {
				t.Errorf("%s: %v, want ErrGone", name, err)
			}
		}
		if h.placed(2) {
			t.Error("Do placed an identity")
		}
		nested := fmt.Errorf("%w, %w, %w", lookupclient.ErrGone, lookupclient.ErrBusy, &fs.PathError{Err: fs.ErrExist})
		err := h.Do(t.Context(), cart(1), epoch, func(context.Context, *lookupclient.Activation) error { return nested })
		if _, ok := errors.AsType[*fs.PathError](err); !ok || !errors.Is(err, fs.ErrExist) || errors.Is(err, lookupclient.ErrGone) || errors.Is(err, lookupclient.ErrBusy) {
			t.Errorf("the error of a handler that ran invites a retry, or lost its cause: %#v", err)
		}
	})
}

func TestDo_Panic(t *testing.T) {
	hostCarts(t, lookupclient.Kind{Serial: true}, func(t *testing.T, h *cartHost) {
		for n := range placement.CrashesFree + 1 {
			err := h.Do(t.Context(), cart(1), h.place(1), func(context.Context, *lookupclient.Activation) error { panic(lookupclient.ErrGone) })
			if p, ok := errors.AsType[*lookupclient.PanicError](err); !ok || len(p.Stack) == 0 || errors.Is(err, lookupclient.ErrGone) {
				t.Fatalf("Do = %v, want a PanicError with a stack that is not ErrGone", err)
			}
			until(t, "it is released", func() bool { return !h.placed(1) })
			if n == 0 {
				h.wantDeactivation(err, true)
			}
		}
		if _, _, err := h.client.Place(t.Context(), cart(1)); !errors.Is(err, lookupclient.ErrBlocked) {
			t.Errorf("Place after repeated panics: %v, want ErrBlocked", err)
		}
	})
}

func TestDo_StopTimeout(t *testing.T) {
	kind := lookupclient.Kind{StopTimeout: time.Second}
	t.Run("handler returns", func(t *testing.T) {
		hostCarts(t, kind, func(t *testing.T, h *cartHost) {
			h.place(1)
			r := h.hold(1)
			r.activation.Stop()
			<-r.ctx.Done()
			if cause := context.Cause(r.ctx); !errors.Is(cause, lookupclient.ErrStopTimeout) || r.activation.Check() == nil {
				t.Errorf("cause %v, Check %v; want ErrStopTimeout and an error", cause, r.activation.Check())
			}
			_ = r.finish()
			h.wantDeactivation(lookupclient.ErrStopped, true)
		})
	})
	t.Run("handler hangs", func(t *testing.T) {
		hostCarts(t, kind, func(t *testing.T, h *cartHost) {
			h.place(1)
			r := h.hold(1)
			r.activation.Stop()
			var promised time.Time
			took := until(t, "it is released", func() bool {
				if left := r.activation.LeaseLeft(); left > 0 {
					promised = time.Now().Add(left)
				}
				return !h.placed(1)
			})
			if took > 7*time.Second || time.Now().Before(promised) {
				t.Errorf("released after %v, with %v of the promised lease left; want at most 7s and none", took, time.Until(promised))
			}
			if err := h.Do(t.Context(), cart(1), h.place(1), noWork); err != nil || r.activation.Check() == nil || len(h.deactivations()) != 0 {
				t.Errorf("next activation: %v; Check of the old one: %v; %v; want nil, an error and no deactivation", err, r.activation.Check(), h.deactivations())
			}
			_ = r.finish()
			h.wantDeactivation(lookupclient.ErrStopped, false)
		})
	})
	t.Run("close", func(t *testing.T) {
		hostCarts(t, kind, func(t *testing.T, h *cartHost) {
			h.place(1)
			r := h.hold(1)
			h.Close()
			_ = r.finish()
			h.wantDeactivation(lookupclient.ErrClosed, false)
		})
	})
}

func TestDo_LeaseLost(t *testing.T) {
	hostCarts(t, lookupclient.Kind{}, func(t *testing.T, h *cartHost) {
		h.place(1)
		r := h.hold(1)
		h.w.isolate("a", true)
		<-r.activation.Context().Done()
		synctest.Wait()
		select {
		case <-r.ctx.Done():
		default:
			t.Error("the handler's context outlives the lease")
		}
		if cause := context.Cause(r.ctx); !errors.Is(cause, lookupclient.ErrLeaseLost) || len(h.deactivations()) != 0 {
			t.Errorf("cause %v; deactivations %v, want ErrLeaseLost and none", cause, h.deactivations())
		}
		_ = r.finish()
		h.wantDeactivation(lookupclient.ErrLeaseLost, false)
	})
}

func TestDo_Serial(t *testing.T) {
	hostCarts(t, lookupclient.Kind{Serial: true, MaxQueued: 3, QueueTimeout: time.Second}, func(t *testing.T, h *cartHost) {
		h.place(1)
		var order []int
		results := make(chan error, 3)
		queue := func(n int) {
			go func() {
				results <- h.Do(t.Context(), cart(1), 0, func(context.Context, *lookupclient.Activation) error {
					order = append(order, n)
					time.Sleep(time.Millisecond)
					order = append(order, n)
					return nil
				})
			}()
			synctest.Wait()
		}
		wantBusy := func(what string, ctx context.Context, after time.Duration) {
			t.Helper()
			begin := time.Now()
			if err := h.Do(ctx, cart(1), 0, noWork); !errors.Is(err, lookupclient.ErrBusy) || errors.Is(err, lookupclient.ErrGone) || time.Since(begin) != after {
				t.Errorf("%s: %v after %v, want ErrBusy after %v", what, err, time.Since(begin), after)
			}
		}
		r := h.hold(1)
		wantBusy("own identity", r.ctx, 0)
		wantBusy("unrelated context", t.Context(), time.Second)
		short, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		wantBusy("deadline", short, time.Millisecond)
		for n := range 3 {
			queue(n)
		}
		wantBusy("full queue", t.Context(), 0)
		if err := errors.Join(r.finish(), <-results, <-results, <-results); err != nil || !slices.Equal(order, []int{0, 0, 1, 1, 2, 2}) {
			t.Errorf("order %v: %v, want FIFO turns without overlap", order, err)
		}

		r = h.hold(1)
		queue(3)
		r.activation.Stop()
		if err := <-results; !errors.Is(err, lookupclient.ErrGone) || len(order) != 6 {
			t.Errorf("a request that waited during a stop: %v, want ErrGone without a turn", err)
		}
		_ = r.finish()
	})
}

func TestDo_SettledOnPlace(t *testing.T) {
	var activations atomic.Int32
	hostCarts(t, lookupclient.Kind{Activate: func(context.Context, *lookupclient.Activation) error {
		activations.Add(1)
		time.Sleep(100 * time.Millisecond)
		return nil
	}}, func(t *testing.T, h *cartHost) {
		setSettleOnPlace(t, h.client)
		epoch := h.place(1)
		other := h.w.member("b", nil)
		for _, err := range []error{h.Do(t.Context(), cart(1), epoch+1, noWork), other.Do(t.Context(), cart(1), epoch, noWork)} {
			if !errors.Is(err, lookupclient.ErrGone) || activations.Load() != 0 {
				t.Errorf("wrong epoch or member: %v, %d activations; want ErrGone and none", err, activations.Load())
			}
		}
		var requests sync.WaitGroup
		for range 10 {
			requests.Go(func() {
				if err := h.Do(t.Context(), cart(1), epoch, noWork); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(20 * time.Millisecond)
		}
		requests.Wait()
		if activations.Load() != 1 {
			t.Errorf("%d activations, want 1", activations.Load())
		}
	})
}

// A counter that is saved only in Deactivate loses no acknowledged increment while activations are
// removed, passivated and evicted, and a member leaves.
func TestDo_LosesNoUpdate(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		var stored [4]atomic.Int64
		slot := func(a *lookupclient.Activation) *atomic.Int64 { return &stored[a.Identity.Key[0]-'0'] }
		kind := lookupclient.Kind{
			Serial: true, MaxResident: 1, IdleTimeout: 30 * time.Millisecond,
			Activate: func(_ context.Context, a *lookupclient.Activation) error {
				a.Value = new(slot(a).Load())
				return nil
			},
			Deactivate: func(a *lookupclient.Activation, d lookupclient.Deactivation) {
				time.Sleep(5 * time.Millisecond)
				if d.LeaseHeld {
					slot(a).Store(*a.Value.(*int64))
				}
			},
		}
		hosts := map[placement.MemberID]*lookupclient.Member{}
		for _, name := range []string{"a", "b"} {
			hosts[placement.MemberID(name)] = w.member(name, func(c *lookupclient.MemberConfig) { c.Kinds["cart"] = kind })
		}
		c := w.client("client")
		var callers sync.WaitGroup
		for caller := range 8 {
			callers.Go(func() {
				for n := range 40 {
					if err := c.Reach(t.Context(), cart((caller+n)%4), func(ctx context.Context, p lookupclient.Placement) error {
						return hosts[p.Member].Do(ctx, p.Identity, p.Epoch, func(_ context.Context, a *lookupclient.Activation) error {
							next := *a.Value.(*int64) + 1
							time.Sleep(10 * time.Millisecond)
							*a.Value.(*int64) = next
							return nil
						})
					}); err != nil {
						t.Error(err)
					}
				}
			})
		}
		for n := range 20 {
			time.Sleep(25 * time.Millisecond)
			_ = c.Remove(t.Context(), cart(n%4), 0, nil) // it may not be placed
		}
		err := hosts["a"].Leave(t.Context())
		callers.Wait()
		if err := errors.Join(err, hosts["b"].Leave(t.Context())); err != nil {
			t.Fatal(err)
		}
		for n := range stored {
			if got := stored[n].Load(); got != 80 {
				t.Errorf("cart %d counts %d increments, want 80", n, got)
			}
		}
	})
}

func BenchmarkDo(b *testing.B) {
	c := lookuptest.Start(b, lookuptest.Config{Servers: 1})
	m, err := c.Client().Join(b.Context(), lookupclient.MemberConfig{Name: "a", Address: "a:1", Kinds: map[string]lookupclient.Kind{"cart": {Serial: true, IdleTimeout: time.Hour}}})
	if err != nil {
		b.Fatal(err)
	}
	defer m.Close()
	p, _, err := c.Client().Place(b.Context(), cart(1))
	for b.ReportAllocs(); err == nil && b.Loop(); {
		err = m.Do(b.Context(), p.Identity, p.Epoch, noWork)
	}
	if err != nil {
		b.Fatal(err)
	}
}

func TestMember_BusiestKeys(t *testing.T) {
	hostCarts(t, lookupclient.Kind{}, func(t *testing.T, h *cartHost) {
		a, err := reachLocally(t.Context(), h.client, h.Member, cart(1))
		for i := 0; err == nil && i < 3000; i++ {
			err = h.Do(t.Context(), a.Identity, a.Epoch, func(context.Context, *lookupclient.Activation) error { return nil })
		}
		if top := h.BusiestKeys(); err != nil || len(top) != 1 || top[0].Key != cart(1).Key {
			t.Errorf("got %v (%v), want only %v", top, err, cart(1))
		}
	})
}
