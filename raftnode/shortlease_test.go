package raftnode_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// These are the limits within which the availability rule covers a short lease.
const (
	shortLease          = 2 * time.Second
	shortLeaseRoundTrip = 5 * time.Millisecond
	shortLeaseSync      = 20 * time.Millisecond
)

// siteFault begins a failure of the leader or a follower, and returns the function that ends it.
type siteFault func(s *site, leader, follower *raftnodetest.Server) (heal func())

// shortLeaseFaults leave out two failures that can outlast a short lease: a leader that fails the
// followers' test, and the loss of two servers together.
var shortLeaseFaults = map[string]siteFault{
	"killed leader": func(_ *site, leader, _ *raftnodetest.Server) func() {
		leader.Kill()
		return leader.Start
	},
	"restarted leader": func(_ *site, leader, _ *raftnodetest.Server) func() {
		leader.Stop()
		return leader.Start
	},
	"partitioned leader": func(_ *site, leader, _ *raftnodetest.Server) func() {
		leader.Isolate(true)
		return func() { leader.Isolate(false) }
	},
	"lost leader":   func(s *site, leader, _ *raftnodetest.Server) func() { return s.lose(leader) },
	"lost follower": func(s *site, _, follower *raftnodetest.Server) func() { return s.lose(follower) },
	"no path to the leader": func(s *site, leader, _ *raftnodetest.Server) func() {
		s.Network.Isolate(leader.Host, true, "member")
		return func() { s.Network.Isolate(leader.Host, false, "member") }
	},
}

// lose partitions a server from the other servers and from the members.
func (s *site) lose(server *raftnodetest.Server) (heal func()) {
	set := func(cut bool) {
		server.Isolate(cut)
		s.Network.Isolate(server.Host, cut, "member")
	}
	set(true)
	return func() { set(false) }
}

func TestShortLease_OutlastsFailover(t *testing.T) {
	configure := func(c *raftnode.Config) {
		c.Timing, c.MemberTTL = "lan", shortLease
		c.Seams.Write = func(string) error {
			time.Sleep(shortLeaseSync)
			return nil
		}
	}
	for name, fault := range shortLeaseFaults {
		for _, servers := range []int{3, 5} {
			t.Run(fmt.Sprint(name, "/", servers), func(t *testing.T) {
				if testing.Short() && servers > 3 {
					t.Skip("slow")
				}
				random := rand.New(rand.NewPCG(testseed.Get(t), 0))
				withConfiguredSite(t, servers, configure, func(s *site) { s.repeatFault(fault, random) })
			})
		}
	}
}

// repeatFault starts members that know all servers or one, and injects a fault at random moments.
func (s *site) repeatFault(fault siteFault, random *rand.Rand) {
	pause := func() { time.Sleep(time.Duration(random.Int64N(int64(shortLease / 4)))) }
	nodetest.DelayLinks(s.Cluster, shortLeaseRoundTrip/2)
	for _, server := range s.Servers {
		s.Network.Delay("member", server.Host, shortLeaseRoundTrip/2)
		s.Network.Delay(server.Host, "member", shortLeaseRoundTrip/2)
	}
	for _, server := range s.Servers[:3] {
		s.join(lookupclient.Config{})
		s.join(lookupclient.Config{Servers: []string{server.Host + ":7420"}})
		pause() // spreads the keepalives
	}
	for range longtest.Rounds(50, 2) {
		time.Sleep(3 * time.Second)
		nodetest.AwaitConvergence(s.t, s.Cluster, len(s.Servers))
		pause()
		leader := s.Leader(nil)
		followers := s.Others(leader)
		heal := fault(s, leader, followers[random.IntN(len(followers))])
		time.Sleep(shortLease + time.Second)
		heal()
	}
}
