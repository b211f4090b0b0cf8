package integration_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// replace replaces an old server with a new one, and stops the old process.
func (w *world) replace(old *raftnodetest.Server, name string) *raftnodetest.Server {
	w.t.Helper()
	return w.replaceWith(old, name)
}

// replaceWith is like replace, but the old machine vanishes for the given hosts: they get no
// response, not even a reset.
func (w *world) replaceWith(old *raftnodetest.Server, name string, users ...string) *raftnodetest.Server {
	w.t.Helper()
	s := w.c.Add(name)
	s.Start()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	api := apiv1.NewClusterClient(w.only("operator", s).Conn())
	for {
		status, err := api.ServerStatus(ctx, &apiv1.ServerStatusRequest{})
		if err == nil && (status.Role == apiv1.Role_FOLLOWER || status.Role == apiv1.Role_LEADER) {
			break
		}
		time.Sleep(10 * time.Millisecond)
		if ctx.Err() != nil {
			w.t.Fatalf("%s did not become a voter: %v, %v", name, status, err)
		}
	}
	if _, err := api.RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: old.Name}); err != nil {
		w.t.Fatalf("removal of %s: %v", old.Name, err)
	}
	if len(users) > 0 {
		w.c.Network.Isolate(old.Host, true, users...)
	}
	select {
	case <-old.Node.Done(): // it learns that it was removed
	case <-ctx.Done():
		w.t.Fatalf("%s did not stop after its removal", old.Name)
	}
	old.Stop()
	if len(users) == 0 {
		w.c.Network.Reset(old.Host)
	}
	return s
}

// order returns the servers with s first or last.
func (w *world) order(s *raftnodetest.Server, last bool) []*raftnodetest.Server {
	list := append([]*raftnodetest.Server{s}, w.c.Others(s)...)
	if last {
		slices.Reverse(list)
	}
	return list
}

// Clients keep working after all three configured servers have been replaced.
func TestDiscovery_AllServersReplaced(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, tt := range []struct {
		name  string
		last  bool // the leader is replaced last
		after time.Duration
	}{
		{"leader first", false, 3 * time.Second},
		{"leader last, without delay", true, 0},
		{"slowly", false, 40 * time.Second},
	}[:longtest.Rounds(3, 1)] {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, w *world) {
				m := w.member("m", nil)
				session := w.session("holder", 5*time.Second)
				lock := acquire(t, session, "nightly", lookupclient.LockOptions{})
				c, cached := w.client("client"), w.clientWith("cached", func(c *lookupclient.Config) { c.Cache = 100 })
				ctx, cancel := context.WithCancel(context.Background())
				defer cancel()
				p, _, err := c.Place(ctx, cart(0))
				if err != nil {
					t.Fatal(err)
				}
				incarnation := m.State().Incarnation
				var tasks sync.WaitGroup
				var watched atomic.Uint64 // the newest index that the watch delivered
				order := w.order(w.c.Leader(nil), tt.last)
				configured := order[0]
				if tt.after > 30*time.Second {
					configured = order[2] // a client that is connected only to this one relies on periodic discovery
				}
				watcher := w.clientWith("watcher", func(c *lookupclient.Config) { c.Servers = []string{configured.Host + ":7420"} })
				tasks.Go(func() {
					for u, err := range watcher.Watch(ctx, lookupclient.WatchConfig{}) {
						if err != nil && ctx.Err() == nil {
							t.Errorf("watch: %v", err)
						}
						watched.Store(max(watched.Load(), u.Position.Index))
					}
				})
				for n, client := range []*lookupclient.Client{c, cached} {
					tasks.Go(func() {
						for i := 1; ctx.Err() == nil; i++ {
							got, err := client.Lookup(context.Background(), cart(0))
							if err != nil || got.Epoch != p.Epoch {
								t.Errorf("lookup: %+v, %v; want epoch %d", got, err, p.Epoch)
							}
							if i%20 == 0 {
								if _, _, err := client.Place(context.Background(), cart(10000*n+i)); err != nil {
									t.Errorf("place: %v", err)
								}
							}
							time.Sleep(250 * time.Millisecond)
						}
					})
				}
				// the servers of a new cluster have not advertised their addresses yet
				time.Sleep(5 * time.Second)
				for i, s := range order {
					w.replace(s, fmt.Sprint("s", 4+i))
					time.Sleep(tt.after)
				}
				time.Sleep(10 * time.Second)
				w.replace(w.c.Leader(nil), "s7") // a server that no client was configured with
				time.Sleep(10 * time.Second)
				got, _, err := c.Place(context.Background(), cart(1))
				if err != nil {
					t.Errorf("final Place: %v", err)
				}
				time.Sleep(2 * time.Second)
				if watched.Load() < got.Index {
					t.Errorf("the watch is at index %d, want at least %d", watched.Load(), got.Index)
				}
				if s := m.State(); s.Incarnation != incarnation || s.Lost != 0 || s.LeaseLeft <= 0 || s.Held == 0 {
					t.Errorf("member state = %+v, want incarnation %d with its lease", s, incarnation)
				}
				if err := lock.Check(); err != nil {
					t.Errorf("the lock was lost: %v", err)
				}
				cancel()
				tasks.Wait()
			})
		})
	}
}

// Vanished machines cause timeouts. A member dials all servers concurrently, so its lease outlasts
// those. With a lease of 20s, it abandons the stream after 10s, and an attempt on one server takes
// up to 3s more.
func TestDiscovery_MemberSurvivesVanishedServers(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, last := range []bool{false, true}[:longtest.Rounds(2, 1)] {
		bubbleWith(t, 3, func(c *raftnode.Config) { c.MemberTTL = 20 * time.Second }, func(t *testing.T, w *world) {
			m := w.member("m", nil)
			incarnation := m.State().Incarnation
			time.Sleep(5 * time.Second)
			for i, s := range w.order(w.c.Leader(nil), last) {
				w.replaceWith(s, fmt.Sprint("s", 4+i), "m")
				time.Sleep(40 * time.Second)
			}
			w.replaceWith(w.c.Leader(nil), "s7", "m") // a server that no client was configured with
			time.Sleep(40 * time.Second)
			if s := m.State(); s.Incarnation != incarnation || s.LeaseLeft <= 0 || s.Server == "" {
				t.Errorf("member state = %+v, want incarnation %d with its lease", s, incarnation)
			}
		})
	}
}

// If the first server is unresponsive, there is always another one to hedge a lookup to.
func TestDiscovery_LookupsSurviveVanishedServers(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, last := range []bool{false, true}[:longtest.Rounds(2, 1)] {
		bubble(t, 3, func(t *testing.T, w *world) {
			w.member("m", nil)
			c := w.client("client")
			if _, _, err := c.Place(context.Background(), cart(0)); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			var tasks sync.WaitGroup
			tasks.Go(func() {
				for ctx.Err() == nil {
					begin := time.Now()
					if _, err := c.Lookup(context.Background(), cart(0)); err != nil {
						t.Errorf("lookup: %v", err)
					}
					if took := time.Since(begin); took > 100*time.Millisecond {
						t.Errorf("a lookup took %v, want at most 100ms", took)
					}
					time.Sleep(200 * time.Millisecond)
				}
			})
			time.Sleep(5 * time.Second)
			for i, s := range w.order(w.c.Leader(nil), last) {
				w.replaceWith(s, fmt.Sprint("s", 4+i), "client")
				time.Sleep(20 * time.Second)
			}
			w.replaceWith(w.c.Leader(nil), "s7", "client") // a server that no client was configured with
			time.Sleep(20 * time.Second)
			cancel()
			tasks.Wait()
		})
	}
}

// dialCounter counts a client's dials by address.
type dialCounter struct {
	mu    sync.Mutex
	count map[string]int
}

func (d *dialCounter) dial(dial func(context.Context, string) (net.Conn, error)) func(context.Context, string) (net.Conn, error) {
	d.count = map[string]int{}
	return func(ctx context.Context, address string) (net.Conn, error) {
		d.mu.Lock()
		d.count[address]++
		d.mu.Unlock()
		return dial(ctx, address)
	}
}

// to returns the number of dials to the given servers since the last call.
func (d *dialCounter) to(servers ...string) (n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range servers {
		n += d.count[s+":7420"]
		delete(d.count, s+":7420")
	}
	return n
}

// seconds returns a test duration: all seconds, or few under the race detector.
func seconds(all, few int) time.Duration {
	return time.Duration(longtest.Rounds(all, few)) * time.Second
}

// lookupRepeatedly repeatedly looks up an identity that is not placed.
func lookupRepeatedly(t *testing.T, c *lookupclient.Client, lasts time.Duration) {
	t.Helper()
	for end := time.Now().Add(lasts); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if _, err := c.Lookup(context.Background(), cart(1)); !errors.Is(err, lookupclient.ErrNotPlaced) {
			t.Fatal(err)
		}
	}
}

// unreachable returns the error of a lookup that reaches no server.
func unreachable(t *testing.T, c *lookupclient.Client) *lookupclient.Error {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 8*time.Second)
	defer cancel()
	_, err := c.Lookup(ctx, cart(1))
	e, ok := errors.AsType[*lookupclient.Error](err)
	if !ok || e.Reason != apiv1.ReasonUnreachable {
		t.Fatalf("Lookup = %v, want UNREACHABLE", err)
	}
	return e
}

// Advertised addresses may be unreachable from a client. They are not dialed while a configured
// server is available, including after it recovers.
func TestDiscovery_DialsOnlyAsFallback(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	bubble(t, 3, func(t *testing.T, w *world) {
		var d dialCounter
		c := w.clientWith("client", func(c *lookupclient.Config) {
			c.Servers, c.Dial = []string{"s1:7420"}, d.dial(c.Dial)
		})
		w.c.Network.Isolate("client", true, "s2", "s3")
		lookupRepeatedly(t, c, seconds(40, 10))
		if n := d.to("s2", "s3"); n != 0 {
			t.Errorf("%d dials to discovered servers, want 0", n)
		}
		w.c.Servers[0].Kill()
		e := unreachable(t, c)
		for _, s := range []string{"s1:7420: connection refused", "s2:7420: connection timed out", "s3:7420: connection timed out"} {
			if !strings.Contains(e.Error(), s) {
				t.Errorf("error = %v, want it to contain %q", e, s)
			}
		}
		w.c.Servers[0].Start()
		lookupRepeatedly(t, c, 5*time.Second)
		d.to("s2", "s3")
		lookupRepeatedly(t, c, seconds(40, 10))
		if n := d.to("s2", "s3"); n != 0 {
			t.Errorf("%d dials to discovered servers after the configured one recovered, want 0", n)
		}
	})
}

// Discovered servers are used only while the configured ones are down.
func TestDiscovery_ReturnsToConfiguredServer(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	bubble(t, 3, func(t *testing.T, w *world) {
		var d dialCounter
		c := w.clientWith("client", func(c *lookupclient.Config) {
			c.Servers, c.Dial = []string{"s1:7420"}, d.dial(c.Dial)
		})
		by := func(lasts time.Duration) map[string]bool {
			served := map[string]bool{}
			for end := time.Now().Add(lasts); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
				p, err := c.Lookup(context.Background(), cart(1))
				if err != nil {
					t.Fatal(err)
				}
				served[p.ServedBy] = true
			}
			return served
		}
		w.member("m", nil)
		if _, _, err := c.Place(context.Background(), cart(1)); err != nil {
			t.Fatal(err)
		}
		if s := by(5 * time.Second); len(s) != 1 || !s["s1"] {
			t.Errorf("served by %v while s1 is up, want only s1", s)
		}
		w.c.Servers[0].Kill()
		// Both are used in that time, because one in 64 lookups ignores latency.
		if s := by(15 * time.Second); !s["s2"] || !s["s3"] {
			t.Errorf("served by %v while s1 is down, want s2 and s3", s)
		}
		w.c.Servers[0].Start()
		by(5 * time.Second)
		d.to("s1", "s2", "s3")
		if s := by(seconds(60, 10)); len(s) != 1 || !s["s1"] || d.to("s2", "s3") != 0 {
			t.Errorf("served by %v after s1 recovered, want only s1 and no other dials", s)
		}
	})
}

// With ServersOnly, the client uses only the configured servers, and sends no discovery requests.
func TestDiscovery_ServersOnly(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		var d dialCounter
		c := w.clientWith("client", func(c *lookupclient.Config) {
			c.Servers, c.ServersOnly, c.Dial = []string{"s1:7420"}, true, d.dial(c.Dial)
		})
		lookupRepeatedly(t, c, seconds(60, 10))
		w.c.Servers[0].Kill()
		if e := unreachable(t, c); strings.Contains(e.Error(), "s2") {
			t.Errorf("error = %v, want it to name only s1", e)
		}
		if n := d.to("s2", "s3"); n != 0 {
			t.Errorf("%d dials to discovered servers, want 0", n)
		}
	})
}

// A client is idle for a minute while all servers but one are replaced. It keeps working when that
// one is replaced too.
func TestDiscovery_AfterIdle(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	bubble(t, 3, func(t *testing.T, w *world) {
		c := w.client("client")
		lookupRepeatedly(t, c, time.Second)
		servers := w.order(w.c.Leader(nil), false)
		w.replace(servers[0], "s4")
		time.Sleep(time.Minute)
		w.replace(servers[1], "s5")
		lookupRepeatedly(t, c, time.Second)
		w.replace(servers[2], "s6")
		lookupRepeatedly(t, c, time.Second)
	})
}

// gRPC closes connections that are idle for 30 minutes. If all discovered servers were replaced in
// that time, the client gets the current list from a server that remains.
func TestDiscovery_AfterIdleConnectionsClose(t *testing.T) {
	var handlers []lookupHandler
	for i := range 6 {
		handlers = append(handlers, respondAs(fmt.Sprint("s", i+1), 0))
	}
	configured := func(c *lookupclient.Config) { c.Cluster, c.Servers = "c", c.Servers[:3] }
	withFakeHealthServers(t, nil, configured, handlers, func(t *testing.T, c *lookupclient.Client, servers []*fakeServer) {
		var replaced atomic.Uint64
		for _, s := range servers {
			s.servers = func() *apiv1.Servers {
				n := replaced.Load()
				list := &apiv1.Servers{Index: n + 1}
				for i := n; i < n+3; i++ {
					list.Addresses = append(list.Addresses, fmt.Sprintf("s%d:7420", i+1))
				}
				return list
			}
		}
		replace := func() {
			servers[replaced.Add(1)-1].stop()
		}
		lookupFor := func() {
			for range 20 {
				if _, err := c.Lookup(context.Background(), cart(1)); err != nil {
					t.Fatal(err)
				}
				time.Sleep(100 * time.Millisecond)
			}
		}
		lookupFor()
		replace()
		time.Sleep(35 * time.Minute)
		replace()
		lookupFor()
		replace()
		lookupFor()
	})
}

// A discovered address may lead to another cluster, because it was reused or resolves differently
// for the client. The client skips it, and no member stops.
func TestDiscovery_SkipsForeignCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	bubble(t, 3, func(t *testing.T, w *world) {
		other := raftnodetest.NewCluster(t, 1, nil)
		defer other.Close()
		other.Leader(nil)
		var home atomic.Bool
		elsewhere := func(c *lookupclient.Config) {
			own := c.Dial
			c.Servers = []string{"s1:7420"}
			c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				if address != "s1:7420" && !home.Load() {
					return other.Network.Host("client").Dial(ctx, "s1:7420")
				}
				return own(ctx, address)
			}
		}
		c := w.clientWith("client", elsewhere)
		var leader *raftnodetest.Server
		// a redirect would lead the member to another server
		for leader = w.c.Leader(nil); leader != w.c.Servers[0]; leader = w.c.Leader(nil) {
			if _, err := apiv1.NewClusterClient(w.only("operator", leader).Conn()).TransferLeadership(context.Background(), &apiv1.TransferLeadershipRequest{To: "s1"}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		member := w.memberOf(w.clientWith("m", elsewhere), "m", nil)
		lookupRepeatedly(t, c, 10*time.Second)
		w.c.Servers[0].Kill()
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		_, _, err := c.Place(ctx, cart(1))
		if e, ok := errors.AsType[*lookupclient.Error](err); !ok || e.Reason != apiv1.ReasonUnreachable || !strings.Contains(err.Error(), "s2:7420: the server belongs to another cluster") || !strings.Contains(err.Error(), "s3:7420: the server belongs to another cluster") {
			t.Errorf("Place = %v, want UNREACHABLE because s2 and s3 belong to another cluster", err)
		}
		home.Store(true)
		ctx, cancel = context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if _, err := c.Lookup(ctx, cart(2)); !errors.Is(err, lookupclient.ErrNotPlaced) {
			t.Errorf("Lookup after the addresses were fixed: %v, want ErrNotPlaced", err)
		}
		if member.Err() != nil {
			t.Errorf("the member stopped: %v", member.Err())
		}
	})
}

// A member has one configured server, and the discovered addresses lead to another cluster. It must
// not stop when the configured server is briefly down.
func TestDiscovery_MemberSkipsForeignCluster(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		other := raftnodetest.NewCluster(t, 1, nil)
		defer other.Close()
		other.Leader(nil)
		// a redirect would lead the member to another server
		for leader := w.c.Leader(nil); leader.Name != "s3"; leader = w.c.Leader(nil) {
			if _, err := apiv1.NewClusterClient(w.only("operator", leader).Conn()).TransferLeadership(context.Background(), &apiv1.TransferLeadershipRequest{To: "s3"}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		m := w.memberOf(w.clientWith("m", func(c *lookupclient.Config) {
			own := c.Dial
			c.Servers = []string{"s3:7420"}
			c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				if address != "s3:7420" {
					return other.Network.Host("client").Dial(ctx, "s1:7420")
				}
				return own(ctx, address)
			}
		}), "m", nil)
		time.Sleep(10 * time.Second)
		s3 := w.c.Leader(nil)
		s3.Kill()
		time.Sleep(time.Second)
		s3.Start()
		time.Sleep(10 * time.Second)
		if m.Err() != nil {
			t.Errorf("the member stopped: %v", m.Err())
		}
	})
}

// All configured servers were replaced, and another cluster now uses their addresses.
func TestDiscovery_ConfiguredAddressesReused(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, taken := range []int{1, 3} {
		bubble(t, 3, func(t *testing.T, w *world) {
			other := raftnodetest.NewCluster(t, 1, nil)
			defer other.Close()
			other.Leader(nil)
			var moved atomic.Bool
			elsewhere := func(c *lookupclient.Config) {
				own, configured := c.Dial, c.Servers[:taken]
				c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
					if moved.Load() && slices.Contains(configured, address) {
						return other.Network.Host("client").Dial(ctx, "s1:7420")
					}
					return own(ctx, address)
				}
			}
			m, c := w.memberOf(w.clientWith("m", elsewhere), "m", nil), w.clientWith("client", elsewhere)
			if _, _, err := c.Place(t.Context(), cart(0)); err != nil {
				t.Fatal(err)
			}
			session, err := w.clientWith("holder", elsewhere).OpenSession(t.Context(), lookupclient.SessionConfig{Holder: "holder", Now: memberNow})
			if err != nil {
				t.Fatal(err)
			}
			w.sessions = append(w.sessions, session)
			lock := acquire(t, session, "nightly", lookupclient.LockOptions{})
			time.Sleep(5 * time.Second)
			for i, s := range w.order(w.c.Leader(nil), false) {
				w.replace(s, fmt.Sprint("s", 4+i))
				time.Sleep(5 * time.Second)
			}
			incarnation := m.State().Incarnation
			moved.Store(true)
			for range 200 {
				if _, err := c.Lookup(t.Context(), cart(0)); err != nil {
					t.Errorf("lookup: %v", err)
				}
				time.Sleep(300 * time.Millisecond)
			}
			leader := w.c.Leader(nil)
			leader.Kill()
			w.c.Leader(leader)
			time.Sleep(10 * time.Second)
			if s := m.State(); m.Err() != nil || s.Incarnation != incarnation || s.LeaseLeft <= 0 {
				t.Errorf("member state = %+v, want incarnation %d with its lease; error: %v", s, incarnation, m.Err())
			}
			if err := lock.Check(); err != nil {
				t.Errorf("the lock was lost: %v", err)
			}
		})
	}
}

// Discovery calls are infrequent, and invisible to the application.
func TestDiscovery_InfrequentAndUntraced(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	recorder := tracetest.NewSpanRecorder()
	var methods sync.Map
	var discovers atomic.Int64
	withFakeHealthServers(t, nil, func(c *lookupclient.Config) {
		c.Cluster = "c"
		c.Hooks.Call = func(x lookupclient.Call) { methods.Store(x.Method, true) }
		c.TracerProvider = sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder))
	}, []lookupHandler{respondAs("s1", 0), respondAs("s2", 0), respondAs("s3", 0)}, func(t *testing.T, c *lookupclient.Client, servers []*fakeServer) {
		for _, s := range servers {
			s.servers = func() *apiv1.Servers {
				discovers.Add(1)
				return &apiv1.Servers{Addresses: []string{"s1:7420", "s2:7420", "s3:7420", "s4:7420"}, Index: 7}
			}
		}
		lookupFor := func(lasts time.Duration) {
			for end := time.Now().Add(lasts); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
				if _, err := c.Lookup(context.Background(), cart(1)); err != nil {
					t.Fatal(err)
				}
			}
		}
		lookupFor(time.Second)
		if n := discovers.Load(); n != 1 {
			t.Errorf("%d Discover calls at the start, want 1", n)
		}
		minutes := int64(longtest.Rounds(10, 2))
		lookupFor(time.Duration(minutes) * time.Minute)
		if n := discovers.Load() - 1; n < 19*minutes/10 || n > 31*minutes/10+1 {
			t.Errorf("%d Discover calls in %d minutes, want 2 to 3 per minute", n, minutes)
		}
		before := discovers.Load()
		time.Sleep(time.Duration(2*minutes) * time.Minute)
		if n := discovers.Load(); n != before {
			t.Errorf("%d Discover calls while idle, want none", n-before)
		}
		if _, ok := methods.Load(apiv1.Cluster_Discover_FullMethodName); ok {
			t.Error("Hooks.Call reported Discover")
		}
		for _, s := range recorder.Ended() {
			if strings.Contains(s.Name(), "Discover") || s.Status().Code == codes.Error {
				t.Errorf("got span %q, want no span for Discover and none with an error", s.Name())
			}
		}
	})
}
