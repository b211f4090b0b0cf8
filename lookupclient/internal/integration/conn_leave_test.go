package integration_test

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// recoveryLimit is the time within which calls must succeed again.
const recoveryLimit = 5 * time.Second

// serverFault is the failure of one server of three.
type serverFault struct {
	leader bool
	silent bool // to clients too; otherwise it only loses its peers
}

// faultyWorld is a cluster whose clients are all connected to the victim when it fails.
type faultyWorld struct {
	*world
	victim   *raftnodetest.Server
	balanced bool // clients reach only a load balancer; otherwise they have the victim's address
	failed   atomic.Bool
}

// caller returns a client. The load balancer has no health checks, and chooses the victim for two of
// three connections.
func (w *faultyWorld) caller(host string) *lookupclient.Client {
	others := w.c.Others(w.victim)
	backends := []*raftnodetest.Server{w.victim, w.victim, others[0], w.victim, w.victim, others[1]}
	var turn atomic.Int64
	return w.clientWith(host, func(c *lookupclient.Config) {
		c.Servers = []string{w.victim.Host + ":7420"}
		if !w.balanced {
			return
		}
		dial := c.Dial
		c.Servers = []string{"balancer:7420"}
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			switch {
			case address != "balancer:7420":
				return deadEnds["dropped"](ctx, nil)
			case !w.failed.Load():
				return dial(ctx, w.victim.Host+":7420")
			}
			return dial(ctx, backends[int(turn.Add(1))%len(backends)].Host+":7420")
		}
	})
}

// gapMeter measures the longest time without a success.
type gapMeter struct {
	last    time.Time
	longest time.Duration
}

func (g *gapMeter) mark() { g.longest, g.last = max(g.longest, time.Since(g.last)), time.Now() }

// Each kind of use has its own client, so that none gains from what another has noticed.
func TestClient_LeavesFailedServer(t *testing.T) {
	for name, fault := range map[string]serverFault{
		"silent leader": {true, true}, "silent follower": {false, true},
		"partitioned leader": {true, false}, "partitioned follower": {false, false},
	} {
		for path, balanced := range map[string]bool{"one address": false, "load balancer": true} {
			t.Run(name+"/"+path, func(t *testing.T) {
				if testing.Short() && !(fault.leader && balanced) {
					t.Skip("slow")
				}
				bubble(t, 3, func(t *testing.T, w *world) {
					time.Sleep(3 * time.Second) // all servers register
					f := &faultyWorld{world: w, victim: w.c.Leader(nil), balanced: balanced}
					if !fault.leader {
						f.victim = w.c.Others(f.victim)[0]
					}
					f.checkRecovery(t, fault)
				})
			})
		}
	}
}

func (w *faultyWorld) checkRecovery(t *testing.T, fault serverFault) {
	member := w.memberOf(w.caller("member"), "member", nil)
	session, err := w.caller("holder").OpenSession(t.Context(), lookupclient.SessionConfig{Holder: "holder", Now: memberNow})
	if err != nil {
		t.Fatal(err)
	}
	w.sessions = append(w.sessions, session)
	lock := acquire(t, session, "nightly", lookupclient.LockOptions{})

	ctx, cancel := context.WithCancel(t.Context())
	var tasks sync.WaitGroup
	var keys atomic.Int64
	gaps := map[string]*gapMeter{"watcher": {last: time.Now()}}
	for host, timeout := range map[string]time.Duration{"patient": time.Minute, "hasty": 500 * time.Millisecond} {
		c, gap := w.caller(host), &gapMeter{last: time.Now()}
		gaps[host] = gap
		tasks.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
				call, cancel := context.WithTimeout(ctx, timeout)
				if _, _, err := c.Place(call, cart(int(keys.Add(1)))); err == nil {
					gap.mark()
				}
				cancel()
			}
		})
	}
	watcher, watched := w.caller("watcher"), gaps["watcher"]
	tasks.Go(func() {
		for u := range watcher.Watch(ctx, lookupclient.WatchConfig{Types: []apiv1.Event_Type{apiv1.Event_SETTLED}}) {
			if len(u.Events) > 0 {
				watched.mark()
			}
		}
	})

	time.Sleep(3 * time.Second)
	w.failed.Store(true)
	w.victim.Isolate(true)
	w.c.Network.Isolate(w.victim.Host, fault.silent, "member", "holder", "patient", "hasty", "watcher")
	time.Sleep(lookupclient.SessionTTLDefault + time.Second)
	cancel()
	tasks.Wait()
	for host, gap := range gaps {
		gap.mark()
		t.Logf("%s: %v", host, gap.longest)
		if gap.longest > recoveryLimit {
			t.Errorf("the %s client had no success for %v, want at most %v", host, gap.longest, recoveryLimit)
		}
	}
	if err := lock.Check(); err != nil {
		t.Errorf("the lock was lost: %v", err)
	}
	if s := member.State(); s.Lost != 0 {
		t.Errorf("member state = %+v, want no lost lease", s)
	}
}

// A firewall loses the state of all open connections, and drops their packets from then on.
func TestClient_LeavesDeadConnections(t *testing.T) {
	for _, servers := range []int{1, 3} {
		t.Run(fmt.Sprint(servers, " servers"), func(t *testing.T) {
			bubble(t, servers, func(t *testing.T, w *world) {
				w.member("m", nil)
				var host atomic.Value
				host.Store("before")
				c := w.clientWith("before", func(c *lookupclient.Config) {
					c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
						return w.c.Network.Host(host.Load().(string)).Dial(ctx, address)
					}
				})
				place := func(n int) error { _, _, err := c.Place(t.Context(), cart(n)); return err }
				longestGap(t, time.Second, place)
				host.Store("after")
				w.isolate("before", true)
				if took := longestGap(t, 8*time.Second, place); took > recoveryLimit {
					t.Errorf("a call took %v, want at most %v", took, recoveryLimit)
				}
			})
		})
	}
}

// A client that makes no more calls still returns to its address, and stops dialing others.
func TestClient_ReturnsWhileIdle(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		time.Sleep(3 * time.Second) // all servers register
		var d dialCounter
		c := w.clientWith("client", func(c *lookupclient.Config) { c.Servers, c.Dial = []string{"s1:7420"}, d.dial(c.Dial) })
		w.c.Network.Isolate("client", true, "s2", "s3")
		lookupRepeatedly(t, c, time.Second)
		w.c.Servers[0].Isolate(true)
		if _, _, err := c.Place(t.Context(), cart(1)); err == nil || d.to("s2", "s3") == 0 {
			t.Fatalf("Place = %v, want an error after dials to the other servers", err)
		}
		w.c.Servers[0].Isolate(false)
		time.Sleep(5 * time.Second)
		d.to("s1", "s2", "s3")
		time.Sleep(10 * time.Second)
		if n := d.to("s1", "s2", "s3"); n != 0 {
			t.Errorf("%d dials after the recovery, want 0", n)
		}
	})
}

// A session with one address knows the other servers before its first keepalive.
func TestSession_ServerFailsAfterFirstCall(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		time.Sleep(3 * time.Second) // all servers register
		f := &faultyWorld{world: w, victim: w.c.Leader(nil)}
		session, err := f.caller("holder").OpenSession(t.Context(), lookupclient.SessionConfig{Holder: "holder", Now: memberNow})
		if err != nil {
			t.Fatal(err)
		}
		w.sessions = append(w.sessions, session)
		lock := acquire(t, session, "nightly", lookupclient.LockOptions{})
		time.Sleep(time.Millisecond) // the discovery is one more round trip
		w.c.Network.Isolate("holder", true, f.victim.Host)
		time.Sleep(lookupclient.SessionTTLDefault + time.Second)
		if err := context.Cause(lock.Context()); err != nil {
			t.Errorf("the lock ended with %v, want it held", err)
		}
	})
}
