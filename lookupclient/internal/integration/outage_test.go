package integration_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	sdkmetric "go.opentelemetry.io/otel/sdk/metric"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// appHosts are IP addresses, so that gRPC does not resolve them.
var appHosts = []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}

// failServers fails the leader and other servers, except for left of them. A frozen server responds
// to nothing. A partitioned one still responds to clients.
func (w *world) failServers(fault string, left int) (heal func()) {
	leader := w.c.Leader(nil)
	failed := append(w.c.Others(leader), leader)[left:]
	set := func(s *raftnodetest.Server, down bool) {
		switch {
		case fault == "killed" && down:
			s.Kill()
		case fault == "killed":
			s.Start()
		case fault == "frozen":
			w.c.Network.Isolate(s.Host, down, appHosts...)
			fallthrough
		default:
			s.Isolate(down)
		}
	}
	for _, s := range failed {
		set(s, true)
	}
	return func() {
		for _, s := range failed {
			set(s, false)
		}
	}
}

// outageCase is an outage of 30s, with three apps.
type outageCase struct {
	fault  string
	left   int  // servers
	cached bool // every app has routed every key before; otherwise only the first has
	lease  time.Duration
}

func TestOutage_Serves(t *testing.T) {
	for i, c := range []outageCase{
		{"killed", 1, false, longLease},
		{"killed", 0, true, longLease},
		{"frozen", 1, false, longLease},
		{"frozen", 0, true, longLease},
		{"partitioned", 0, false, longLease},
		{"killed", 1, true, 5 * time.Second},
	} {
		t.Run(fmt.Sprint(c.fault, "/", c.left, "/", c.lease), func(t *testing.T) {
			if testing.Short() && i > 0 {
				t.Skip("slow")
			}
			bubbleWith(t, 3, func(config *raftnode.Config) { config.MemberTTL = c.lease }, c.run)
		})
	}
}

func (c outageCase) run(t *testing.T, w *world) {
	apps := []*app{w.app(appHosts[0]), w.app(appHosts[1]), w.app(appHosts[2])}
	ids, owners := carts(13), map[placement.Identity]string{}
	var sockets []func() error
	for i, a := range apps {
		for _, id := range ids {
			if i == 0 || c.cached {
				owners[id] = must(a.call("HTTP", id))(t)
			}
		}
		sockets = append(sockets, a.openSocket(t, ids[0]))
	}
	time.Sleep(time.Second) // the followers apply the last placement
	survives := c.lease == longLease
	heal, begin := w.failServers(c.fault, c.left), time.Now()
	var requests sync.WaitGroup
	for i := range 100 {
		a, protocol, id, at := apps[i%3], protocols[i/3%2], ids[i%len(ids)], time.Since(begin)
		if i%10 == 0 {
			id = cart(1000 + i)
		}
		requests.Go(func() {
			got, err := a.call(protocol, id)
			took := time.Since(begin) - at
			switch {
			case survives && owners[id] != "":
				slow := at >= 15*time.Second && took >= 100*time.Millisecond
				if got != owners[id] || slow {
					t.Errorf("%s for %v at %v: got %q, %v after %v; want %q", protocol, id, at, got, err, took, owners[id])
				}
			case at > 5*time.Second && at < 15*time.Second && !errors.Is(err, httproute.ErrNotHandled):
				t.Errorf("%s for %v at %v: got %q, %v; want ErrNotHandled", protocol, id, at, got, err)
			}
		})
		time.Sleep(300 * time.Millisecond)
	}
	heal()
	requests.Wait()
	if survives {
		time.Sleep(time.Until(begin.Add(c.lease))) // only a renewed lease lasts longer
	}
	for _, id := range ids {
		if got, err := apps[0].call("HTTP", id); err != nil || (got == owners[id]) != survives {
			t.Errorf("%v afterwards: got %q, %v, and %q before; want the same: %t", id, got, err, owners[id], survives)
		}
	}
	for _, echo := range sockets {
		if err := echo(); (err == nil) != survives {
			t.Errorf("WebSocket: got %v, want it open: %t", err, survives)
		}
	}
}

// must returns a function that returns v, or fails the test if err is not nil.
func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// The caller is partitioned from the servers, and its cache names an address that has changed hands.
func TestOutage_ReusedAddress(t *testing.T) {
	for successor, want := range map[string]error{
		"another program":   httproute.ErrOutcomeUnknown,
		"another member":    httproute.ErrNotHandled,
		"a later placement": httproute.ErrNotHandled,
	} {
		t.Run(successor, func(t *testing.T) {
			bubbleWith(t, 1, withLongLease, func(t *testing.T, w *world) {
				old, caller := w.app(appHosts[0]), w.gateway("caller")
				for i, protocol := range protocols {
					must(caller.call(protocol, cart(i)))(t)
				}
				w.isolate("caller", true)
				if err := old.http.Member.Leave(t.Context()); err != nil {
					t.Fatal(err)
				}
				old.stop()
				time.Sleep(time.Second)
				if successor == "a later placement" {
					w.app(old.name)
				} else {
					w.app(appHosts[1])
				}
				must(w.client("mover").PlaceAll(t.Context(), carts(2)))(t)
				switch successor {
				case "another program":
					old.serve(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
				case "another member":
					w.app(old.name)
				}
				for _, when := range []string{"while the cache is in sync", "while the watch fails"} {
					for i, protocol := range protocols {
						if got, err := caller.call(protocol, cart(i)); !errors.Is(err, want) {
							t.Errorf("%s %s: got %q, %v; want %v", protocol, when, got, err, want)
						}
					}
					time.Sleep(10 * time.Second)
				}
			})
		})
	}
}

// httputil.ReverseProxy clears the headers after a 1xx response.
func TestOutage_MarkOnInformationalResponse(t *testing.T) {
	bubbleWith(t, 1, withLongLease, func(t *testing.T, w *world) {
		owner, caller := w.app(appHosts[0]), w.gateway("caller")
		must(caller.call("gRPC", cart(1)))(t)
		w.failServers("killed", 0)
		for _, status := range []int{http.StatusContinue, http.StatusEarlyHints} {
			proxy := func(w http.ResponseWriter, _ *http.Request, _ *lookupclient.Activation) {
				w.WriteHeader(status)
				clear(w.Header())
			}
			member, other := http.NewServeMux(), http.NewServeMux()
			member.Handle("/{key}", owner.http.Handler(httproute.PathValue("cart", "key"), proxy))
			other.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { proxy(w, r, nil) })
			for handler, want := range map[http.Handler]error{member: nil, other: httproute.ErrOutcomeUnknown} {
				owner.stop()
				owner.serve(handler)
				time.Sleep(time.Second) // the caller sees its connection close
				if _, err := caller.call("HTTP", cart(1)); !errors.Is(err, want) {
					t.Errorf("after status %d: got %v, want %v", status, err, want)
				}
			}
		}
	})
}

// reachAttempts returns the placements that Reach tries for cart 1, if the first few are gone.
func reachAttempts(c *lookupclient.Client, gone int) (tried []lookupclient.Placement, err error) {
	err = c.Reach(context.Background(), cart(1), func(_ context.Context, p lookupclient.Placement) error {
		tried = append(tried, p)
		if len(tried) <= gone {
			return lookupclient.ErrGone
		}
		return nil
	})
	return tried, err
}

// The cache rejects a result that is older than the start of its watch.
func TestOutage_OwnerOfFirstRequest(t *testing.T) {
	bubbleWith(t, 1, withLongLease, func(t *testing.T, w *world) {
		w.member("a", nil)
		c := w.clientWith("client", func(c *lookupclient.Config) { c.Cache = 100 })
		if _, _, err := c.Place(t.Context(), cart(1)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		w.failServers("killed", 0)
		time.Sleep(10 * time.Second)
		if tried, err := reachAttempts(c, 0); err != nil || !tried[0].LastKnown {
			t.Errorf("got %+v, %v; want the last known owner", tried, err)
		}
	})
}

func TestOutage_LastKnownOwner(t *testing.T) {
	bubbleWith(t, 1, withLongLease, func(t *testing.T, w *world) {
		m := w.member("a", nil)
		metrics := sdkmetric.NewManualReader()
		c := w.syncedClient("client", func(c *lookupclient.Config) {
			c.MeterProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(metrics))
		})
		impatient := w.syncedClient("impatient", func(c *lookupclient.Config) { c.Attempts = 1 })
		must(reachAttempts(c, 0))(t)
		must(reachAttempts(impatient, 0))(t)
		w.failServers("killed", 0)
		m.Close()
		time.Sleep(10 * time.Second)

		begin := time.Now()
		if tried, err := reachAttempts(c, 2); err != nil || !tried[2].LastKnown {
			t.Errorf("after two failed attempts: got %+v, %v; want the last known owner again", tried, err)
		}
		if took := time.Since(begin); took < time.Second || took > 1200*time.Millisecond {
			t.Errorf("two retries took %v, want each to wait 500ms for the cluster", took)
		}
		expectMetrics(t, metrics, map[string]float64{"client.resolve.duration{outcome=last_known}": 3})
		if _, err := reachAttempts(impatient, 1); !errors.Is(err, lookupclient.ErrUnavailable) {
			t.Errorf("the only attempt failed: got %v, want ErrUnavailable", err)
		}
		_ = impatient.Close()
		if _, err := reachAttempts(impatient, 0); !errors.Is(err, lookupclient.ErrClosed) {
			t.Errorf("after Close: got %v, want ErrClosed", err)
		}
		if _, err := c.Lookup(t.Context(), cart(1)); !errors.Is(err, lookupclient.ErrUnavailable) {
			t.Errorf("Lookup: got %v, want ErrUnavailable", err)
		}
		if _, err := c.Resolve(t.Context(), cart(1)); !errors.Is(err, lookupclient.ErrUnavailable) {
			t.Errorf("Resolve: got %v, want ErrUnavailable", err)
		}
		time.Sleep(9 * time.Minute)
		must(reachAttempts(c, 0))(t)
		time.Sleep(time.Minute)
		if _, err := reachAttempts(c, 0); !errors.Is(err, lookupclient.ErrUnavailable) {
			t.Errorf("after ten minutes: got %v, want ErrUnavailable", err)
		}
	})
}

func TestOutage_SlowActivationIsNone(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		w.memberWithActivate("a", func(context.Context, *lookupclient.Activation) error {
			time.Sleep(2 * time.Second)
			return nil
		})
		if tried, err := reachAttempts(w.syncedClient("client", nil), 0); err != nil || tried[0].LastKnown {
			t.Errorf("got %+v, %v; want the result of the placement", tried, err)
		}
	})
}

func TestOutage_NothingIsIdle(t *testing.T) {
	bubbleWith(t, 1, withLongLease, func(t *testing.T, w *world) {
		m := w.memberWith("a", lookupclient.Kind{IdleTimeout: 5 * time.Second})
		must(reachAttempts(w.client("client"), 0))(t)
		time.Sleep(time.Second)
		heal := w.failServers("killed", 0)
		time.Sleep(20 * time.Second)
		if held := m.State().Held; held != 1 {
			t.Errorf("during the outage: got %d activations, want 1", held)
		}
		heal()
		time.Sleep(10 * time.Second)
		if s := m.State(); s.Held != 0 || s.Lost != 0 {
			t.Errorf("afterwards: got %+v, want no activation and the same lease", s)
		}
	})
}

func TestOutage_SkipsMemberWithoutStream(t *testing.T) {
	for _, settle := range []string{"on-confirm", "on-place"} {
		bubbleWith(t, 1, withLongLease, func(t *testing.T, w *world) {
			c, away := w.client("client"), w.member("away", nil)
			must(apiv1.NewKindsClient(c.Conn()).SetKind(t.Context(), &apiv1.SetKindRequest{Name: "cart", Settle: settle}))(t)
			before := must(c.Resolve(t.Context(), cart(-1)))(t)
			w.member("a", nil)
			revive := w.c.Network.Kill("away")
			time.Sleep(6 * time.Second)
			if got := w.unhealthy(c); got != nil {
				t.Errorf("%s, after 6s: got %v unhealthy, want none", settle, got)
			}
			time.Sleep(1700 * time.Millisecond)
			for _, id := range carts(60) { // for longer than a probe would take to come
				begin := time.Now()
				if p, err := c.Resolve(t.Context(), id); p.Member != "a" || time.Since(begin) > time.Second {
					t.Fatalf("%s: got %+v, %v after %v; want member a immediately", settle, p, err, time.Since(begin))
				}
				time.Sleep(300 * time.Millisecond)
			}
			revive()
			time.Sleep(2 * time.Second)
			if got := w.unhealthy(c); got != nil || away.State().Lost != 0 {
				t.Errorf("%s, after it resumed: got %v unhealthy and %+v, want none and the same lease", settle, got, away.State())
			}
			if p, err := c.Lookup(t.Context(), before.Identity); p.Epoch != before.Epoch {
				t.Errorf("%s: got %+v, %v; want its placement unchanged", settle, p, err)
			}
		})
	}
}

// A partitioned member has a long lease from an earlier leader.
func TestOutage_WaitsForLongestLease(t *testing.T) {
	for _, change := range []string{"lowered", "restored with a short lease", "restored from before the raise"} {
		t.Run(change, func(t *testing.T) {
			ttl := 5 * time.Second
			bubbleWith(t, 1, func(c *raftnode.Config) { c.MemberTTL = ttl }, func(t *testing.T, w *world) {
				restart := func(with time.Duration) {
					ttl = with
					w.failServers("killed", 0)()
					time.Sleep(4 * time.Second)
				}
				early := w.c.Save()
				restart(longLease)
				a := w.member("a", nil)
				must(reachAttempts(w.client("client"), 0))(t)
				time.Sleep(time.Second)
				w.isolate("a", true)
				switch change {
				case "lowered":
					restart(5 * time.Second)
					restart(5 * time.Second) // this leader knows only what the previous one has recorded
				case "restored with a short lease":
					ttl = 5 * time.Second
					w.c.Restore(w.c.Save())
				default:
					w.c.Restore(early)
				}
				ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
				defer cancel()
				c := w.client("b")
				for _, err := c.Lookup(ctx, cart(1)); !errors.Is(err, lookupclient.ErrNotPlaced); _, err = c.Lookup(ctx, cart(1)) {
					if ctx.Err() != nil {
						t.Fatalf("the identity is not free after 90s: %v", err)
					}
					time.Sleep(time.Second)
				}
				if left := a.State().LeaseLeft; left > 0 {
					t.Errorf("the identity is free, but its owner has %v of its lease left", left)
				}
			})
		})
	}
}
