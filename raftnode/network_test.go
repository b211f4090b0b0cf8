package raftnode_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// site is a cluster in virtual time on a network with faults. Its members must keep their leases.
type site struct {
	*raftnodetest.Cluster
	t       *testing.T
	clients []*lookupclient.Client
	members []*lookupclient.Member

	refusing           atomic.Bool  // connections between servers are refused
	smallMTU           atomic.Value // the name of the server whose links to the others lose large packets
	handshakesAreLarge atomic.Bool  // so that server opens no new connection
	// The keys are the hosts whose firewall drops incoming traffic. If the value is false, it drops
	// only new connections.
	firewalls sync.Map
}

func withSite(t *testing.T, servers int, timing string, test func(s *site)) {
	withConfiguredSite(t, servers, func(c *raftnode.Config) { c.Timing = timing }, test)
}

func withConfiguredSite(t *testing.T, servers int, configure func(*raftnode.Config), test func(s *site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t}
		s.Cluster = raftnodetest.NewCluster(t, servers, func(c *raftnode.Config) {
			configure(c)
			c.Seams.Network = siteNetwork{c.Seams.Network, s}
		})
		defer s.Close()
		defer s.closeMembers()
		s.Leader(nil)
		nodetest.AwaitConvergence(t, s.Cluster, servers)
		test(s)
	})
}

// join starts a member on the host "member". By default it knows all servers.
func (s *site) join(config lookupclient.Config) *lookupclient.Client {
	if config.Dial == nil {
		config.Dial = siteNetwork{s.Network.Host("member"), s}.Dial
	}
	if config.Servers == nil {
		for _, server := range s.Servers {
			config.Servers = append(config.Servers, server.Host+":7420")
		}
	}
	client := nodetest.Must(lookupclient.Open(config))
	s.clients = append(s.clients, client)
	name := fmt.Sprint("m", len(s.clients))
	m, err := client.Join(s.t.Context(), lookupclient.MemberConfig{
		Name: placement.MemberID(name), Address: name + ":1", Kinds: map[string]lookupclient.Kind{"file": {}}, Now: nodetest.MemberNow,
	})
	if err != nil {
		s.t.Fatal(err)
	}
	s.members = append(s.members, m)
	return client
}

func (s *site) closeMembers() {
	for i, m := range s.members {
		if lost := m.State().Lost; lost != 0 {
			s.t.Errorf("m%d lost %d leases, want 0", i+1, lost)
		}
		m.Close()
	}
	for _, client := range s.clients {
		_ = client.Close()
	}
}

// wantElections checks how many terms begin while f runs.
func (s *site) wantElections(want uint64, f func()) {
	s.t.Helper()
	_, before := s.Leader(nil).Node.Group().Leader()
	f()
	if _, after := s.Leader(nil).Node.Group().Leader(); after-before != want {
		s.t.Errorf("got %d elections, want %d", after-before, want)
	}
}

// siteNetwork is one host's view of a site's network.
type siteNetwork struct {
	raftnode.Network
	site *site
}

func (n siteNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	if n.site.refusing.Load() {
		return nil, syscall.ECONNREFUSED
	}
	if _, closed := n.site.firewalls.Load(grouptest.HostOf(address)); closed {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	conn, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	c := &siteConn{Conn: conn, site: n.site}
	c.stuck.Store(n.site.handshakesAreLarge.Load() && n.site.smallMTU.Load() == conn.LocalAddr().String())
	return c, nil
}

// siteConn delivers nothing more after it has lost a packet.
type siteConn struct {
	net.Conn
	site  *site
	stuck atomic.Bool
}

func (c *siteConn) Write(b []byte) (int, error) {
	bad := c.site.smallMTU.Load()
	affected := bad == c.LocalAddr().String() || bad == c.RemoteAddr().String()
	closed, _ := c.site.firewalls.Load(c.RemoteAddr().String())
	if closed == true || (affected && len(b) > 1450) {
		c.stuck.Store(true)
	}
	if c.stuck.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func TestNetwork_ProxyRestartCausesNoElection(t *testing.T) {
	withSite(t, 3, "lan", func(s *site) {
		s.wantElections(0, func() {
			for range 20 {
				s.refusing.Store(true)
				for _, server := range s.Servers {
					s.Network.Break(server.Host)
				}
				time.Sleep(50 * time.Millisecond)
				s.refusing.Store(false)
				time.Sleep(time.Second)
			}
		})
	})
}

func TestNetwork_LeaderThatCannotReplicateGivesWay(t *testing.T) {
	for timing, servers := range map[string]int{"lan": 3, "wan": 5} {
		withSite(t, servers, timing, func(s *site) {
			s.join(lookupclient.Config{})
			s.wantElections(1, func() {
				s.smallMTU.Store(s.Leader(nil).Name)
				nodetest.Must(s.Leader(nil).Node.Group().ProposeAll(timeoutContext(s.t, time.Second), largeEntry(s.t)))
				time.Sleep(12 * time.Second)
			})
			warnings := fmt.Sprint(nodetest.Status(s.t, s.Cluster, s.Leader(nil)).Warnings)
			if want := "REPLICATION_STALLED"; !strings.Contains(warnings, want) {
				s.t.Errorf("got warnings %s, want %s", warnings, want)
			}
		})
	}
}

func TestNetwork_FirewalledLeaderIsReplaced(t *testing.T) {
	for timing, servers := range map[string]int{"lan": 3, "wan": 5} {
		withSite(t, servers, timing, func(s *site) {
			client := s.join(lookupclient.Config{})
			time.Sleep(3 * time.Second)
			s.wantElections(1, func() {
				s.firewalls.Store(s.Leader(nil).Host, true)
				time.Sleep(12 * time.Second)
			})
			if _, _, err := client.Place(s.t.Context(), nodetest.File("a")); err != nil {
				s.t.Errorf("Place: %v", err)
			}
		})
	}
}

// The followers' logs grow during their poll, which must not cost the candidate its election.
func TestNetwork_BusyFirewalledLeaderIsReplaced(t *testing.T) {
	withSite(t, 3, "lan", func(s *site) {
		nodetest.DelayLinks(s.Cluster, 10*time.Millisecond)
		l := s.Leader(nil)
		s.wantElections(1, func() {
			s.firewalls.Store(l.Host, true)
			ctx := timeoutContext(s.t, 4*time.Second)
			for err := error(nil); err == nil; {
				_, err = l.Node.Group().CheckLeadership(ctx, 0)
			}
			<-ctx.Done()
		})
	})
}

func TestNetwork_SuccessorAcceptsNoConnections(t *testing.T) {
	withSite(t, 3, "lan", func(s *site) {
		s.join(lookupclient.Config{})
		time.Sleep(3 * time.Second)
		l := s.Leader(nil)
		next := s.Others(l)[0]
		s.firewalls.Store(next.Host, false)
		s.wantElections(2, func() { s.transferAndWait(l, next) })
	})
}

// Each successor would fail the test too.
func TestNetwork_NoServerAcceptsConnections(t *testing.T) {
	withSite(t, 3, "lan", func(s *site) {
		time.Sleep(3 * time.Second)
		for _, server := range s.Servers {
			s.firewalls.Store(server.Host, false)
		}
		l := s.Leader(nil)
		s.wantElections(1, func() { s.transferAndWait(l, s.Others(l)[0]) })
	})
}

// transferAndWait transfers leadership, and waits for longer than a lease.
func (s *site) transferAndWait(from, to *raftnodetest.Server) {
	progress := func(context.Context) (uint64, error) { return to.Node.Group().View().Index, nil }
	if err := from.Node.Group().Transfer(s.t.Context(), to.Name, progress); err != nil {
		s.t.Fatal(err)
	}
	time.Sleep(10 * time.Second)
}

// The follower still gets the leader's heartbeats.
func TestNetwork_OneFailedTestCausesNoElection(t *testing.T) {
	for follower := range 2 { // one of them wins ties
		withSite(t, 3, "lan", func(s *site) {
			time.Sleep(3 * time.Second)
			l := s.Leader(nil)
			bad, term := s.Others(l)[follower], l.Node.Group().Tenure().Term
			s.wantElections(0, func() {
				s.firewalls.Store(l.Host, false)
				s.Network.Break(bad.Host)
				time.Sleep(10 * time.Second)
			})
			if o, err := bad.Node.Group().Failover().Opinion(s.t.Context(), term); !o.TestFailed || o.Suspects {
				s.t.Errorf("got opinion %+v (%v), want only a failed test", o, err)
			}
		})
	}
}

// Without the leader there would be no majority, so an election could only prolong the outage.
func TestNetwork_NeededLeaderStays(t *testing.T) {
	withSite(t, 3, "lan", func(s *site) {
		l := s.Leader(nil)
		s.Others(l)[0].Kill()
		s.wantElections(0, func() {
			s.smallMTU.Store(l.Name)
			_, err := l.Node.Group().ProposeAll(timeoutContext(s.t, 5*time.Second), largeEntry(s.t))
			if err != nil {
				s.t.Fatal(err)
			}
			if _, err := l.Node.Group().CheckLeadership(timeoutContext(s.t, time.Second), 0); err == nil {
				s.t.Error("setup: the leader still commits")
			}
		})
	})
}

func timeoutContext(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func largeEntry(t *testing.T) (commands [][]byte) {
	for range 100 {
		commands = append(commands, grouptest.Encode(t, grouptest.Place(strings.Repeat("k", 200))))
	}
	return commands
}

// Members keep their leases if the leader and a follower are lost together, and the return of both
// starts no election. The poll waits for the lost follower, so Raft's timers compete with it.
func TestNetwork_LostRegion(t *testing.T) {
	const oneWay = 70 * time.Millisecond
	withSite(t, 5, "wan", func(s *site) {
		nodetest.DelayLinks(s.Cluster, oneWay)
		for _, server := range s.Servers {
			s.Network.Delay("member", server.Host, oneWay)
			s.Network.Delay(server.Host, "member", oneWay)
		}
		for range 4 {
			s.join(lookupclient.Config{})
		}
		for range longtest.Rounds(20, 3) {
			l := s.Leader(nil)
			region := []*raftnodetest.Server{l, s.Others(l)[0]}
			isolate := func(cut bool) {
				for _, server := range region {
					server.Isolate(cut)
					s.Network.Isolate(server.Host, cut, "member")
				}
				time.Sleep(12 * time.Second)
			}
			isolate(true)
			s.wantElections(0, func() { isolate(false) })
		}
	})
}

// The refusal, the poll, the second refusal, the vote and two commits take one round trip each. A
// new connection would take two more.
func TestNetwork_FailoverUsesOpenConnections(t *testing.T) {
	const roundTrip = 40 * time.Millisecond
	withSite(t, 3, "lan", func(s *site) {
		nodetest.DelayLinks(s.Cluster, roundTrip/2)
		time.Sleep(70 * time.Second) // unused connections are closed
		l, begin := s.Leader(nil), time.Now()
		revive := s.Network.Kill(l.Host)
		defer revive()
		s.Leader(l)
		if took, limit := time.Since(begin), 7*roundTrip; took > limit {
			s.t.Errorf("the failover took %v, want at most %v", took, limit)
		}
	})
}

func TestNetwork_LeaderChangeWithoutDNS(t *testing.T) {
	for name, delay := range map[string]time.Duration{"failing": 0, "unresponsive": time.Minute} {
		t.Run(name, func(t *testing.T) {
			withSite(t, 3, "lan", func(s *site) {
				var down atomic.Bool
				lookup := func(ctx context.Context, host string) ([]string, error) {
					if down.Load() {
						ctxtime.Wait(ctx, delay)
						return nil, &net.DNSError{Name: host}
					}
					return []string{strings.Replace(host, "s", "10.0.0.", 1)}, nil
				}
				dial := func(ctx context.Context, address string) (net.Conn, error) {
					if host, _, _ := net.SplitHostPort(address); net.ParseIP(host) == nil {
						if _, err := lookup(ctx, host); err != nil {
							return nil, err
						}
					}
					return s.Network.Host("member").Dial(ctx, strings.Replace(address, "10.0.0.", "s", 1))
				}
				l := s.Leader(nil)
				s.join(lookupclient.Config{Dial: dial, LookupHost: lookup})
				// This one has only discovered the other servers.
				client := s.join(lookupclient.Config{Dial: dial, LookupHost: lookup, Servers: []string{l.Host + ":7420"}})
				time.Sleep(3 * time.Second)
				down.Store(true)
				l.Stop()
				time.Sleep(8 * time.Second)
				if _, _, err := client.Place(s.t.Context(), nodetest.File("a")); err != nil {
					s.t.Errorf("Place: %v", err)
				}
			})
		})
	}
}

// The load does not slow down during the outage.
func TestNetwork_BacklogIsServedAfterOutage(t *testing.T) {
	withSite(t, 3, "lan", func(s *site) {
		survivor := s.Servers[0]
		client := apiv1.NewPlacementsClient(s.Dial("client", survivor))
		survivor.Isolate(true)
		time.AfterFunc(4*time.Second, func() { survivor.Isolate(false) })
		var calls sync.WaitGroup
		for i := range 300 {
			calls.Go(func() {
				_, err := client.Place(s.t.Context(), &apiv1.PlaceRequest{Kind: "file", Key: fmt.Sprint(i)})
				nodetest.WantReason(s.t, "Place", err, apiv1.ReasonNoEligibleMember, "")
			})
			calls.Go(func() {
				_, err := client.Lookup(s.t.Context(), &apiv1.LookupRequest{Kind: "file", Key: fmt.Sprint(i)})
				nodetest.WantReason(s.t, "Lookup", err, apiv1.ReasonNotPlaced, "")
			})
			time.Sleep(20 * time.Millisecond)
		}
		calls.Wait()
	})
}

// These are the manual's steps. With the removal last, two of four voters would be left.
func TestNetwork_ReplacementDies(t *testing.T) {
	withSite(t, 3, "lan", func(s *site) {
		s.join(lookupclient.Config{})
		l := s.Leader(nil)
		dead := s.Others(l)[0]
		s.wantElections(0, func() {
			dead.Kill()
			nodetest.Must(apiv1.NewClusterClient(s.Dial("operator", l)).RemoveServer(s.t.Context(), &apiv1.RemoveServerRequest{Name: dead.Name}))
			newcomer := s.Add("s4")
			newcomer.Start()
			nodetest.AwaitReady(s.t, s.Cluster, newcomer)
			time.Sleep(time.Second)
			newcomer.Kill()
			time.Sleep(7 * time.Second)
		})
	})
}

// The follower gets the leader's heartbeats, but cannot forward a call.
func TestNetwork_ClientLeavesFollowerWithBadPath(t *testing.T) {
	withSite(t, 3, "lan", func(s *site) {
		time.Sleep(3 * time.Second)
		l := s.Leader(nil)
		bad := s.Others(l)[0]
		client := s.join(lookupclient.Config{Servers: []string{bad.Host + ":7420"}, Dial: s.Network.Host("member").Dial})
		time.Sleep(2 * time.Second) // a keepalive discovers the servers
		s.firewalls.Store(l.Host, false)
		s.Network.Break(bad.Host)
		if _, _, err := client.Place(timeoutContext(s.t, 5*time.Second), nodetest.File("a")); err != nil {
			s.t.Errorf("Place: %v", err)
		}
	})
}

// The server gets heartbeats and reaches the leader, but its log does not advance.
func TestNetwork_ClientLeavesServerThatCannotReplicate(t *testing.T) {
	for _, leads := range []bool{false, true} {
		withSite(t, 3, "lan", func(s *site) {
			time.Sleep(3 * time.Second)
			l := s.Leader(nil)
			bad := l
			if !leads {
				bad = s.Others(l)[0]
			}
			client := s.join(lookupclient.Config{Servers: []string{bad.Host + ":7420"}, Dial: s.Network.Host("member").Dial})
			time.Sleep(2 * time.Second) // a keepalive discovers the servers
			s.smallMTU.Store(bad.Name)
			nodetest.Must(l.Node.Group().ProposeAll(timeoutContext(s.t, time.Second), largeEntry(s.t)))
			for range 2 { // a new leader's log has no large entry at first
				if _, err := client.Lookup(timeoutContext(s.t, 5*time.Second), nodetest.File("a")); !errors.Is(err, lookupclient.ErrNotPlaced) {
					s.t.Errorf("the server was the leader: %t; Lookup = %v, want ErrNotPlaced", leads, err)
				}
				nodetest.Must(s.Leader(nil).Node.Group().ProposeAll(timeoutContext(s.t, time.Second), largeEntry(s.t)))
			}
		})
	}
}

// The server retains 64 of its reads to measure its lag. Earlier ones must not hide the lag.
func TestNetwork_LagIsSeenAfterManyReads(t *testing.T) {
	withSite(t, 3, "lan", func(s *site) {
		time.Sleep(3 * time.Second)
		l := s.Leader(nil)
		bad := s.Others(l)[0]
		client := s.join(lookupclient.Config{Servers: []string{bad.Host + ":7420"}, Dial: s.Network.Host("member").Dial})
		time.Sleep(2 * time.Second) // a keepalive discovers the servers
		for range 70 {
			nodetest.Must(bad.Node.FreshView(timeoutContext(s.t, time.Second)))
			time.Sleep(time.Millisecond)
		}
		s.smallMTU.Store(bad.Name)
		nodetest.Must(l.Node.Group().ProposeAll(timeoutContext(s.t, time.Second), largeEntry(s.t)))
		var calls sync.WaitGroup
		var failed atomic.Int64
		const lookups = 50
		for range lookups {
			calls.Go(func() {
				if _, err := client.Lookup(timeoutContext(s.t, 5*time.Second), nodetest.File("a")); !errors.Is(err, lookupclient.ErrNotPlaced) {
					failed.Add(1)
				}
			})
			time.Sleep(200 * time.Millisecond)
		}
		calls.Wait()
		if n := failed.Load(); n > 0 {
			s.t.Errorf("%d of %d lookups failed, want the client to leave the lagging server", n, lookups)
		}
	})
}

// With TLS, a server that loses large packets can open no connection either.
func TestNetwork_ClientLeavesDeposedLeader(t *testing.T) {
	withSite(t, 3, "lan", func(s *site) {
		time.Sleep(3 * time.Second)
		l := s.Leader(nil)
		client := s.join(lookupclient.Config{Servers: []string{l.Host + ":7420"}, Dial: s.Network.Host("member").Dial})
		time.Sleep(2 * time.Second) // a keepalive discovers the servers
		s.smallMTU.Store(l.Name)
		s.handshakesAreLarge.Store(true)
		nodetest.Must(l.Node.Group().ProposeAll(timeoutContext(s.t, time.Second), largeEntry(s.t)))
		s.Leader(l)
		s.Network.Break(l.Host)
		for i := range 10 { // the election may have taken half of the 5 s
			if _, _, err := client.Place(timeoutContext(s.t, 2500*time.Millisecond), nodetest.File(fmt.Sprint(i))); err != nil {
				s.t.Fatalf("Place %d: %v", i, err)
			}
			time.Sleep(time.Second)
		}
	})
}

// A relay through the deposed leader would hang, and use up the lease of a member behind a load balancer.
func TestNetwork_DeposedLeaderRefusesRelay(t *testing.T) {
	withSite(t, 3, "lan", func(s *site) {
		time.Sleep(3 * time.Second)
		l := s.Leader(nil)
		s.smallMTU.Store(l.Name)
		s.handshakesAreLarge.Store(true)
		nodetest.Must(l.Node.Group().ProposeAll(timeoutContext(s.t, time.Second), largeEntry(s.t)))
		next := s.Leader(l)
		time.Sleep(200 * time.Millisecond) // it learns of its successor
		ctx := metadata.AppendToOutgoingContext(timeoutContext(s.t, 100*time.Millisecond), apiv1.RelayHeader, next.Name)
		stream := nodetest.Must(apiv1.NewMembersClient(s.Dial("member", l)).Session(ctx))
		_ = stream.Send(&apiv1.FromMember{Message: &apiv1.FromMember_Resume{Resume: &apiv1.Resume{Incarnation: 1}}})
		_, err := stream.Recv()
		nodetest.WantReason(s.t, "Recv", err, apiv1.ReasonNoLeader, "")
	})
}

func TestNetwork_IdleServersDoNotLag(t *testing.T) {
	withSite(t, 3, "lan", func(s *site) {
		nodetest.DelayLinks(s.Cluster, 20*time.Millisecond)
		for range 100 {
			time.Sleep(100 * time.Millisecond)
			for _, server := range s.Servers {
				if lag := server.Node.Group().Lag(); lag > 200*time.Millisecond {
					s.t.Fatalf("%s lags by %v, want at most a few round trips", server.Name, lag)
				}
			}
		}
	})
}
