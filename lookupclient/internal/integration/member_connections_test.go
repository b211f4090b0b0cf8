package integration_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// These tests check that a failover needs no new connection. Each would be a TLS handshake, and
// those of a large fleet outlast its leases.

// The ways in which a member reaches the servers.
const (
	byList     = "list"
	byOne      = "one address"
	byName     = "shared name"
	byBalancer = "load balancer" // the advertised addresses drop its packets
)

var allWays = []string{byList, byOne, byName, byBalancer}

// countedMember is a member behind a firewall that counts its connections.
type countedMember struct {
	*lookupclient.Member
	name   string
	opened atomic.Int64 // connections that a server's machine has accepted
	turn   atomic.Int64 // of the load balancer

	mu    sync.Mutex
	conns []*firewalledConn
}

// firewalledConn drops all data once the firewall has forgotten it.
type firewalledConn struct {
	net.Conn
	server            string
	forgotten, closed atomic.Bool
	done              chan struct{}
}

func (c *firewalledConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.forgotten.Load() {
		<-c.done
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *firewalledConn) Write(p []byte) (int, error) {
	if c.forgotten.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *firewalledConn) Close() error {
	if !c.closed.Swap(true) {
		close(c.done)
	}
	return c.Conn.Close()
}

// forget makes the firewall forget the connections to the given servers.
func (m *countedMember) forget(servers ...*raftnodetest.Server) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.conns {
		for _, s := range servers {
			if c.server == s.Host {
				c.forgotten.Store(true)
			}
		}
	}
}

// openTo returns the number of open connections to a server.
func (m *countedMember) openTo(s *raftnodetest.Server) (count int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.conns {
		if c.server == s.Host && !c.closed.Load() {
			count++
		}
	}
	return count
}

// countedFleet has one member for each way to reach the servers.
type countedFleet struct {
	*world
	members []*countedMember
	frozen  atomic.Pointer[raftnodetest.Server] // the load balancer avoids it
}

// withFleet calls test when the members have been idle for a while. Their counts begin at zero.
func withFleet(t *testing.T, servers int, test func(*testing.T, *countedFleet)) {
	bubble(t, servers, func(t *testing.T, w *world) {
		time.Sleep(3 * time.Second) // all servers register
		f := &countedFleet{world: w}
		for _, way := range allWays {
			f.members = append(f.members, f.join(way))
			time.Sleep(300 * time.Millisecond) // spreads the keepalives
		}
		time.Sleep(30 * time.Second)
		f.wantOneToEachServer()
		f.resetCounts()
		test(t, f)
	})
}

func (f *countedFleet) join(way string) *countedMember {
	m := &countedMember{name: strings.ReplaceAll(way, " ", "-")}
	m.Member = f.memberOf(f.clientWith(m.name, func(c *lookupclient.Config) {
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) { return f.dial(ctx, m, address) }
		switch way {
		case byOne:
			c.Servers = c.Servers[:1]
		case byName:
			c.Servers, c.LookupHost = []string{"berth:7420"}, f.lookUp
		case byBalancer:
			c.Servers = []string{"balancer:7420"}
			c.Dial = func(ctx context.Context, address string) (net.Conn, error) { return f.balance(ctx, m, address) }
		}
	}), m.name, nil)
	return m
}

// lookUp gives the server sN the address 10.0.0.N, and the name berth all of those.
func (f *countedFleet) lookUp(_ context.Context, host string) (ips []string, _ error) {
	for _, s := range f.c.Servers {
		if host == "berth" || host == s.Host {
			ips = append(ips, "10.0.0."+s.Host[1:])
		}
	}
	return ips, nil
}

func (f *countedFleet) dial(ctx context.Context, m *countedMember, address string) (net.Conn, error) {
	address = strings.Replace(address, "10.0.0.", "s", 1)
	conn, err := f.c.Network.Host(m.name).Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	m.opened.Add(1)
	c := &firewalledConn{Conn: conn, server: strings.TrimSuffix(address, ":7420"), done: make(chan struct{})}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conns = append(m.conns, c)
	return c, nil
}

// balance is a load balancer that takes the working servers in turn.
func (f *countedFleet) balance(ctx context.Context, m *countedMember, address string) (net.Conn, error) {
	if address != "balancer:7420" {
		return deadEnds["dropped"](ctx, nil)
	}
	for range f.c.Servers {
		s := f.c.Servers[int(m.turn.Add(1))%len(f.c.Servers)]
		if s == f.frozen.Load() {
			continue
		}
		if conn, err := f.dial(ctx, m, s.Host+":7420"); err == nil {
			return conn, nil
		}
	}
	return nil, errors.New("connection refused")
}

// freeze makes a server silent for all others.
func (f *countedFleet) freeze(s *raftnodetest.Server) {
	f.frozen.Store(s)
	s.Isolate(true)
	for _, m := range f.members {
		f.c.Network.Isolate(m.name, true, s.Host)
	}
}

func (f *countedFleet) resetCounts() {
	for _, m := range f.members {
		m.opened.Store(0)
	}
}

// awaitLeader waits until all members have a stream to the successor of old. old may be nil.
func (f *countedFleet) awaitLeader(old *raftnodetest.Server) {
	f.t.Helper()
	leader := f.c.Leader(old)
	deadline := time.Now().Add(5 * time.Second)
	for _, m := range f.members {
		for m.State().Server != leader.Name {
			if time.Now().After(deadline) {
				f.t.Fatalf("%s: %+v, want a stream to %s", m.name, m.State(), leader.Name)
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
}

// wantOpened checks that no member has opened more than most connections.
func (f *countedFleet) wantOpened(most int64) {
	f.t.Helper()
	for _, m := range f.members {
		if got := m.opened.Load(); got > most {
			f.t.Errorf("%s has opened %d connections, want at most %d", m.name, got, most)
		}
	}
}

func (f *countedFleet) wantLeasesKept() {
	f.t.Helper()
	time.Sleep(6 * time.Second) // longer than a lease
	for _, m := range f.members {
		if s := m.State(); s.Lost != 0 {
			f.t.Errorf("%s: %+v, want no lost lease", m.name, s)
		}
	}
}

func (f *countedFleet) wantOneToEachServer() {
	f.t.Helper()
	for _, m := range f.members {
		for _, s := range f.c.Others() {
			if got := m.openTo(s); got != 1 {
				f.t.Errorf("%s has %d connections to %s, want 1", m.name, got, s.Name)
			}
		}
	}
}

// forEachSize runs test with three servers, and unless the tests are short, with five.
func forEachSize(t *testing.T, test func(*testing.T, *countedFleet)) {
	for _, servers := range []int{3, 5} {
		if servers == 3 || !testing.Short() {
			t.Run(fmt.Sprint(servers), func(t *testing.T) { withFleet(t, servers, test) })
		}
	}
}

func TestConnections_NoneInFailover(t *testing.T) {
	for name, fail := range map[string]func(*countedFleet, *raftnodetest.Server){
		"killed":   func(_ *countedFleet, s *raftnodetest.Server) { s.Kill() },
		"stopping": func(_ *countedFleet, s *raftnodetest.Server) { s.Stop() },
		"frozen":   (*countedFleet).freeze,
	} {
		t.Run(name, func(t *testing.T) {
			forEachSize(t, func(t *testing.T, f *countedFleet) {
				old := f.c.Leader(nil)
				fail(f, old)
				f.awaitLeader(old)
				f.wantOpened(0)
				f.wantLeasesKept()
			})
		})
	}
}

// The servers cannot reach each other for several leases. The members then join again.
func TestConnections_NoneInSlowElection(t *testing.T) {
	for name, fail := range map[string]func(*countedFleet, *raftnodetest.Server){
		"killed":      func(_ *countedFleet, s *raftnodetest.Server) { s.Kill() },
		"partitioned": func(_ *countedFleet, s *raftnodetest.Server) { s.Isolate(true) },
		"frozen":      (*countedFleet).freeze,
	} {
		t.Run(name, func(t *testing.T) {
			forEachSize(t, func(t *testing.T, f *countedFleet) {
				old := f.c.Leader(nil)
				followers := f.c.Others(old)
				partition := func(cut bool) {
					for _, s := range followers {
						for _, other := range f.c.Others(old, s) {
							f.c.Network.Cut(s.Host, other.Host, cut)
						}
					}
				}
				partition(true)
				fail(f, old)
				time.Sleep(20 * time.Second)
				if name == "frozen" { // a relayed member may take the silent connection for dead, once
					f.wantOpened(1)
				} else {
					f.wantOpened(0)
				}
				partition(false)
				f.awaitLeader(old)
			})
		})
	}
}

// Only a load balancer can hide that a server has returned, so a member keeps trying there, ever more rarely.
func TestConnections_DeadFollower(t *testing.T) {
	forEachSize(t, func(t *testing.T, f *countedFleet) {
		follower := f.c.Others(f.c.Leader(nil))[0]
		follower.Kill()
		time.Sleep(time.Minute)
		for _, m := range f.members {
			most := int64(0)
			if m.name == "load-balancer" {
				most = 11
			}
			if got := m.opened.Load(); got > most {
				t.Errorf("%s has opened %d connections, want at most %d", m.name, got, most)
			}
		}
		f.wantLeasesKept()
		f.wantOneToEachServer()
	})
}

func TestConnections_RollingRestart(t *testing.T) {
	forEachSize(t, func(t *testing.T, f *countedFleet) {
		for _, s := range f.c.Servers {
			s.Stop()
			s.Start()
			time.Sleep(5 * time.Second)
		}
		f.wantLeasesKept()
		for _, m := range f.members {
			most := int64(len(f.c.Servers)) // one to each new process
			if m.name == "load-balancer" {  // and those that it leads to another server
				most *= 4
			}
			if got := m.opened.Load(); got > most {
				t.Errorf("%s has opened %d connections, want at most %d", m.name, got, most)
			}
		}
	})
}

// A server that returns gets the connections of members and of clients over several seconds.
func TestConnections_SpreadForReturningServer(t *testing.T) {
	withTLS(t, func(t *testing.T, w *tlsWorld) {
		f, files := &countedFleet{world: w.world}, w.issue("shop", time.Hour)
		var clients []*countedMember
		for i := range 30 {
			f.members = append(f.members, &countedMember{name: fmt.Sprint("m", i)})
			clients = append(clients, &countedMember{name: fmt.Sprint("c", i)})
			counted := func(m *countedMember) *lookupclient.Client {
				return w.clientWith(m.name, func(c *lookupclient.Config) {
					c.TLS = files
					c.Dial = func(ctx context.Context, address string) (net.Conn, error) { return f.dial(ctx, m, address) }
				})
			}
			w.memberOf(counted(f.members[i]), f.members[i].name, nil)
			mustPlace(t, counted(clients[i]), cart(i))
		}
		follower := w.c.Others(w.c.Leader(nil))[0]
		time.Sleep(time.Second)
		follower.Stop()
		follower.Start()
		connected := func(list []*countedMember) (count int) {
			for _, m := range list {
				count += m.openTo(follower)
			}
			return count
		}
		time.Sleep(time.Second)
		if m, c := connected(f.members), connected(clients); m > 20 || c > 0 {
			t.Errorf("after 1 s, %d members and %d clients are connected, want at most 20 of 30, and none", m, c)
		}
		time.Sleep(4 * time.Second)
		if got := connected(f.members); got != 30 {
			t.Errorf("after 5 s, %d members are connected, want 30", got)
		}
		time.Sleep(8 * time.Second)
		if got := connected(clients); got != 30 {
			t.Errorf("after 13 s, %d clients are connected, want 30", got)
		}
	})
}

// A server that responds late is busy with the other members, and a handshake would add to its load.
func TestConnections_NoneToBusyLeader(t *testing.T) {
	withFleet(t, 3, func(t *testing.T, f *countedFleet) {
		old := f.c.Leader(nil)
		for _, m := range f.members {
			for _, s := range f.c.Others(old) {
				f.c.Network.Delay(m.name, s.Host, 600*time.Millisecond)
			}
		}
		f.c.Network.Kill(old.Host)
		f.awaitLeader(old)
		time.Sleep(600 * time.Millisecond) // a dial that has begun by now completes
		f.wantOpened(0)
	})
}

// A member without a majority would need a handshake in the next failover, however busy the leader is.
func TestConnections_MajorityDespiteBusyLeader(t *testing.T) {
	withFleet(t, 3, func(t *testing.T, f *countedFleet) {
		leader := f.c.Leader(nil)
		for _, m := range f.members {
			f.c.Network.Delay(m.name, leader.Host, 150*time.Millisecond)
		}
		followers := f.c.Others(leader)
		for _, s := range followers {
			s.Stop()
			s.Start()
			time.Sleep(time.Second) // it catches up
		}
		time.Sleep(5 * time.Second)
		for _, m := range f.members {
			mustGuess := m.name == "load-balancer" // which may lead it to the leader again
			if !mustGuess && m.openTo(followers[0])+m.openTo(followers[1]) == 0 {
				t.Errorf("%s is connected to no follower", m.name)
			}
		}
	})
}

// The member finds its connections dead while its keepalive is overdue, so they do not delay the search.
func TestConnections_FirewallForgetsAll(t *testing.T) {
	forEachSize(t, func(t *testing.T, f *countedFleet) {
		for _, m := range f.members {
			m.forget(f.c.Servers...)
		}
		const step = 10 * time.Millisecond
		searched := map[string]time.Duration{}
		for range 5 * time.Second / step {
			time.Sleep(step)
			for _, m := range f.members {
				if m.State().Server == "" {
					searched[m.name] += step
				}
			}
		}
		for name, took := range searched {
			if most := 600 * time.Millisecond; took > most { // a relay begins after 500 ms
				t.Errorf("%s has searched for %v, want at most %v", name, took, most)
			}
		}
		f.wantLeasesKept()
	})
}

func TestConnections_SilentlyDeadInFailover(t *testing.T) {
	forEachSize(t, func(t *testing.T, f *countedFleet) {
		old := f.c.Leader(nil)
		for _, m := range f.members {
			m.forget(f.c.Others(old)...)
		}
		old.Kill()
		f.wantLeasesKept()
	})
}

// The kept connections are a majority, but only the leader is still reachable.
func TestConnections_OnlyLeaderIsReachable(t *testing.T) {
	forEachSize(t, func(t *testing.T, f *countedFleet) {
		leader := f.c.Leader(nil)
		f.members = f.members[:3] // the load balancer would choose the followers too
		for _, m := range f.members {
			for _, s := range f.c.Others(leader) {
				f.c.Network.Isolate(m.name, true, s.Host)
			}
			m.mu.Lock()
			for _, c := range m.conns {
				if c.server == leader.Host {
					_ = c.Close()
				}
			}
			m.mu.Unlock()
		}
		f.wantLeasesKept()
	})
}

// The connection to the next leader is silent, and so is a new one. The member uses a relay.
func TestConnections_NextLeaderIsUnreachable(t *testing.T) {
	forEachSize(t, func(t *testing.T, f *countedFleet) {
		old := f.c.Leader(nil)
		f.freeze(old)
		next := f.c.Leader(old)
		for _, m := range f.members {
			f.c.Network.Isolate(m.name, true, next.Host)
		}
		f.wantLeasesKept()
	})
}

// tlsWorld is a cluster of three servers with TLS.
type tlsWorld struct {
	*world
	ca  *mtls.Authority
	dir string // of the CA
}

func withTLS(t *testing.T, test func(*testing.T, *tlsWorld)) {
	synctest.Test(t, func(t *testing.T) {
		w := &tlsWorld{world: &world{t: t, owner: map[placement.Identity]string{}}, dir: t.TempDir()}
		var err error
		w.ca, _, err = mtls.OpenAuthority(w.dir)
		w.check(err)
		w.c = raftnodetest.NewCluster(t, 3, func(c *raftnode.Config) {
			c.TLS, c.Insecure = w.issue(c.Name, time.Hour, c.Name), false
		})
		defer time.Sleep(10 * time.Second) // the checks of the certificates end
		defer w.close()
		w.awaitReady()
		time.Sleep(3 * time.Second) // all servers register
		test(t, w)
	})
}

func (w *tlsWorld) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *tlsWorld) issue(name string, valid time.Duration, hosts ...string) mtls.Files {
	w.t.Helper()
	profile := mtls.Profile{Role: role.Admin}
	if len(hosts) > 0 {
		profile = mtls.Profile{Role: role.Server, Hosts: hosts}
	}
	files, err := w.ca.IssueProfile(name, valid, profile)
	w.check(err)
	return files
}

// A kept connection is no way around a revocation or an expiry, on either side.
func TestConnections_EndWithCertificate(t *testing.T) {
	withTLS(t, func(t *testing.T, w *tlsWorld) {
		m := &countedMember{name: "m"}
		f := &countedFleet{world: w.world, members: []*countedMember{m}}
		m.Member = w.memberOf(w.clientWith("m", func(c *lookupclient.Config) {
			c.TLS, c.CRLFile = w.issue("m", 20*time.Second), filepath.Join(w.dir, mtls.AuthorityCRL)
			c.Dial = func(ctx context.Context, address string) (net.Conn, error) { return f.dial(ctx, m, address) }
		}), "m", nil)
		time.Sleep(5 * time.Second)
		f.wantOneToEachServer()

		follower := w.c.Others(w.c.Leader(nil))[0]
		certificate, _, err := w.ca.Issued(follower.Name)
		w.check(err)
		_, err = w.ca.Revoke(certificate.SerialNumber)
		w.check(err)
		synctest.Sleep(2 * time.Second)
		if got := m.openTo(follower); got != 0 {
			t.Errorf("%d connections to a revoked server, want 0", got)
		}

		synctest.Sleep(15 * time.Second)
		for _, s := range w.c.Servers {
			if got := m.openTo(s); got != 0 {
				t.Errorf("%d connections to %s with an expired certificate, want 0", got, s.Name)
			}
		}
	})
}
