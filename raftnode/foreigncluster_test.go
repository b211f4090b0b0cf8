package raftnode_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// A cluster shrinks to one server, which leads without hearing from any peer. It must keep running
// when another cluster takes over the removed servers' addresses, which are still in its --join.
func TestForeignCluster_AtRemovedServersAddresses(t *testing.T) {
	var first string
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
		switch c.Name {
		case "x":
			c.Join, c.Expect = nil, 1
		case "y":
			c.Join, c.Expect = []string{first}, 0
		default:
			c.Join, c.Expect = []string{"s1:7421", "s2:7421", "s3:7421"}, 3
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		time.Sleep(5 * time.Second) // all servers have registered
		l := c.Leader(nil)
		for i, gone := range c.Others(l) {
			removeServer(t, c, l, gone.Name)
			gone.Stop()
			other := c.Add([]string{"x", "y"}[i])
			other.Host = gone.Host
			if i == 0 {
				first = gone.Host + ":7421"
			}
			other.Start()
		}
		time.Sleep(time.Minute)
		if x, y := c.Servers[3].Node.Cluster(), c.Servers[4].Node.Cluster(); x != y || x == l.Node.Cluster() {
			t.Fatalf("x and y are in the clusters %q and %q, want the same new one", x, y)
		}
		wantRunning(t, l)
	})
}

// A cluster has only ever had one server. Another cluster takes over a --join address that was
// reserved for its second server.
func TestForeignCluster_AtJoinAddressOfSingleServer(t *testing.T) {
	nodetest.WithCluster(t, 1, func(c *raftnode.Config) {
		c.Expect = 1
		if c.Name == "x" {
			c.Join = nil
		} else {
			c.Join = []string{"s1:7421", "x:7421"}
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		c.Add("x").Start()
		time.Sleep(time.Minute)
		wantRunning(t, l)
	})
}

// There are two unrelated clusters. One has a single server that has long been in use. The other
// loses a machine, and its address is reassigned to that single server, as happens with pods. Both
// servers have the same name, because they come from the same manifest.
func TestForeignCluster_ProbesReusedAddress(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
		if strings.HasPrefix(c.RaftAddress, "elsewhere") || c.Expect > 3 {
			c.Join, c.Expect = nil, 1
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		x := c.Add("s1")
		x.Host = "elsewhere"
		x.Start()
		c.Leader(nil)
		time.Sleep(10 * time.Second)
		if !x.Node.IsLeader() {
			t.Fatal("the single server is not the leader")
		}
		if _, err := apiv1.NewSessionsClient(c.Dial("client", x)).OpenSession(context.Background(), &apiv1.OpenSessionRequest{Holder: "somebody"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Minute)
		first := c.Servers[0]
		first.Kill()
		x.Stop()
		x.Host = first.Host
		x.Start()
		time.Sleep(2 * time.Minute)
		wantRunning(t, x)
	})
}

// A Join address now belongs to another cluster. Servers that still reach their own cluster keep
// running, with or without a leader.
func TestForeignCluster_AtJoinAddress(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
		if c.Name == "x" {
			c.Join, c.Expect = nil, 1
		} else {
			c.Join, c.Expect = []string{"s1:7421", "s2:7421", "s3:7421", "x:7421"}, 3
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		own := slices.Clone(c.Servers)
		x := c.Add("x")
		x.Start()
		alive := func(when string) {
			t.Helper()
			for _, s := range own {
				if s.Node == nil {
					continue
				}
				select {
				case <-s.Node.Done():
					t.Fatalf("%s: %s ended: %v", when, s.Name, s.Node.Wait())
				default:
				}
			}
		}
		time.Sleep(10 * time.Second)
		alive("before")
		for range 5 {
			l := c.Leader(x)
			l.Kill()
			time.Sleep(10 * time.Second)
			alive("the leader was killed")
			l.Start()
			time.Sleep(3 * time.Second)
			alive("it was started again")
		}
		for _, s := range own {
			s.Kill()
		}
		for _, s := range own {
			s.Start()
			time.Sleep(13 * time.Second) // longer than the timeout for a foreign data directory
			alive("all were started again, one by one")
		}
		nodetest.AwaitConvergence(t, c, 3)
	})
}

// After a partition heals, a server may hear from the other cluster before its own. That must not
// stop it.
func TestForeignCluster_HeardFirstAfterPartition(t *testing.T) {
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
		if c.Name == "x" {
			c.Join, c.Expect = nil, 1
		} else {
			c.Join, c.Expect = []string{"s1:7421", "s2:7421", "s3:7421", "x:7421"}, 3
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		s := c.Servers[0]
		for _, o := range c.Servers[1:] {
			c.Network.Delay(o.Host, s.Host, 5*time.Millisecond)
		}
		c.Add("x").Start()
		time.Sleep(5 * time.Second)
		s.Isolate(true)
		time.Sleep(20 * time.Second)
		s.Isolate(false)
		time.Sleep(20 * time.Second)
		wantRunning(t, s)
		nodetest.AwaitConvergence(t, c, 3)
	})
}

// All servers of a cluster move, and the first one starts late. Until then the others probe its old
// address, where the only server of a new cluster now has the same name.
func TestForeignCluster_ProbesItsOldAddress(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
		if c.RaftAddress == "s1:7421" && c.Expect > 3 {
			c.Join, c.Expect = nil, 1
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		time.Sleep(5 * time.Second) // they have saved each other's addresses
		moved := slices.Clone(c.Servers)
		for _, s := range moved {
			s.Stop()
			s.Host = "new-" + s.Name
		}
		x := c.Add("s1")
		x.Start()
		c.Leader(nil)
		for _, s := range []*raftnodetest.Server{moved[1], moved[2], moved[0]} {
			s.Start()
			time.Sleep(10 * time.Second)
		}
		time.Sleep(time.Minute)
		c.Leader(x)
		if !x.Node.IsLeader() {
			t.Error("the new cluster has no leader")
		}
	})
}

// Three servers start without --join, and then with it. The first to restart meets no other cluster, so
// it serves, and the later ones neither serve nor stop it. They keep waiting if it no longer
// responds, because it may only be partitioned.
func TestForeignCluster_EarlierStartAlone(t *testing.T) {
	join, expect := []string(nil), 1
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) { c.Join, c.Expect = join, expect }, func(t *testing.T, c *raftnodetest.Cluster) {
		wantReady := func(want ...bool) {
			t.Helper()
			time.Sleep(time.Minute)
			for i, s := range c.Servers {
				if got := s.Node != nil && s.Node.Ready(t.Context()) == nil; got != want[i] {
					t.Fatalf("%s is ready: %t, want %t", s.Name, got, want[i])
				}
			}
		}
		wantReady(true, true, true)
		for _, s := range c.Servers {
			s.Stop()
		}
		join, expect = []string{"s1:7421", "s2:7421", "s3:7421"}, 3
		for _, s := range c.Servers {
			s.Start()
			wantReady(true, false, false)
		}
		c.Servers[1].Isolate(true)
		wantReady(true, false, false)
		c.Servers[1].Isolate(false)
		c.Servers[0].Stop()
		c.Servers[1].Stop()
		wantReady(false, false, false)
		c.Servers[2].Stop()
		c.Servers[2].Start()
		wantReady(false, false, true)
	})
}

// One of three new servers lacks --join, so it forms a cluster alone. The others must join that cluster,
// and not count the server for a second one. The delay lets all three decide before they hear the news.
func TestForeignCluster_OneStartsWithoutJoin(t *testing.T) {
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
		c.Join, c.Expect = []string{"s1:7421", "s2:7421", "s3:7421"}, 3
		if c.Name == "s3" {
			c.Join, c.Expect = nil, 1
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		for _, host := range []string{"s1", "s2"} {
			c.Network.Delay("s3", host, 7*time.Millisecond)
		}
		time.Sleep(20 * time.Second)
		for _, s := range c.Servers {
			if got, want := s.Node.Cluster(), c.Servers[2].Node.Cluster(); got != want {
				t.Fatalf("%s is in cluster %q, want %q", s.Name, got, want)
			}
		}
		nodetest.AwaitConvergence(t, c, 3)
	})
}
