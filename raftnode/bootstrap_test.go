package raftnode_test

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

func TestBootstrap_ThreeServers(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		begin := time.Now()
		l := c.Leader(nil)
		if took := time.Since(begin); took > 4*time.Second {
			t.Errorf("formed after %v, want at most 4s", took)
		}
		for _, s := range c.Servers {
			resp := nodetest.Status(t, c, s)
			if resp.Leader != l.Name || !resp.Healthy || len(resp.Servers) != 3 || resp.Cluster != l.Node.Cluster() {
				t.Errorf("%s: status %v, want three healthy servers led by %s", s.Name, resp, l.Name)
			}
			if want := s != l; (resp.Read.ForwardedBy == s.Name) != want {
				t.Errorf("%s: forwarded by %q, want forwarding: %t", s.Name, resp.Read.ForwardedBy, want)
			}
		}
		nodetest.AwaitConvergence(t, c, 3)
	})
}

// Servers form one cluster even if they start far apart, in any order.
func TestBootstrap_StaggeredStart(t *testing.T) {
	for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 2, 0}} {
		synctest.Test(t, func(t *testing.T) {
			c := raftnodetest.NewCluster(t, 0, nil)
			defer c.Close()
			for i := range 3 {
				c.Add(fmt.Sprint("s", i+1))
			}
			for _, i := range order {
				c.Servers[i].Start()
				time.Sleep(1357 * time.Millisecond)
			}
			c.Leader(nil)
			nodetest.AwaitConvergence(t, c, 3)
		})
	}
}

// --join only seeds discovery: one server that all others know is enough, and so is a chain.
func TestBootstrap_OneJoinAddress(t *testing.T) {
	for _, join := range []map[string]string{{"s1": "s1", "s2": "s1", "s3": "s1", "s4": "s1"}, {"s1": "s2", "s2": "s3", "s3": "s4", "s4": "s4"}} {
		nodetest.WithCluster(t, 4, func(c *raftnode.Config) { c.Join, c.Expect = []string{join[c.Name] + ":7421"}, 4 }, func(t *testing.T, c *raftnodetest.Cluster) {
			c.Leader(nil)
			nodetest.AwaitConvergence(t, c, 4)
		})
	}
}

// One server may form the cluster and announce it before the others have seen that they could. They
// must still become bootstrap servers.
func TestBootstrap_CrossingHellos(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for i := 0; i < 30; i += longtest.Rounds(1, 3) {
		nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
			// Use links with different delays, so that hellos cross.
			c.Network.Delay("s1", "s2", time.Duration(i*3)*time.Millisecond)
			c.Network.Delay("s2", "s3", time.Duration(i*5)*time.Millisecond)
			l := c.Leader(nil)
			nodetest.AwaitConvergence(t, c, 3)
			for _, s := range c.Servers {
				if names := s.Node.Founders(); !slices.Equal(names, []string{"s1", "s2", "s3"}) {
					t.Errorf("round %d: %s has the bootstrap servers %v, want s1 to s3", i, s.Name, names)
				}
			}
			// Any two of the three are a majority.
			l.Kill()
			c.Leader(l)
		})
	}
}

// A handshake is filled in at a different moment than its hello. A server without a cluster decides
// by the hello only.
func TestBootstrap_HelloOverridesHandshake(t *testing.T) {
	for _, tt := range []struct{ greeting, hello string }{{"k", ""}, {"", "k"}} {
		nodetest.WithCluster(t, 0, nil, func(t *testing.T, c *raftnodetest.Cluster) {
			s := c.Add("s1")
			c.Add("s2")
			s.Start() // it waits for s2
			g := map[string]any{"server": "s2", "incarnation": "x", "address": "s2:7421", "hello": map[string]any{}}
			if tt.greeting != "" {
				g["cluster"] = tt.greeting
			}
			if tt.hello != "" {
				g["hello"] = map[string]any{"cluster": tt.hello, "servers": map[string]string{"s2": "x"}}
			}
			if _, _, err := sendUntilClosed(t, c, "s1:7421", nodetest.Handshake(1, nodetest.KindHello, g)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			if got := s.Node.Cluster(); got != tt.hello {
				t.Errorf("handshake with cluster %q, hello with %q: got cluster %q, want that of the hello", tt.greeting, tt.hello, got)
			}
		})
	}
}

func TestBootstrap_RejectsDuplicateName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, 0, nil)
		defer c.Close()
		a, b := c.Add("s1"), c.Add("s1")
		b.Host = "other"
		a.Start()
		b.Start()
		select {
		case <-a.Node.Done():
			wantRefusal(t, a, raftnode.ErrForming, "its own --name")
		case <-b.Node.Done():
			wantRefusal(t, b, raftnode.ErrForming, "its own --name")
		}
	})
}

func TestBootstrap_MoreServersThanExpected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, 0, func(c *raftnode.Config) { c.Expect = 2 })
		defer c.Close()
		var nodes []*raftnodetest.Server
		for i := range 3 {
			nodes = append(nodes, c.Add(fmt.Sprint("s", i+1)))
		}
		// Each server sees both others before any two can agree.
		c.Network.Delay("s1", "s2", 50*time.Millisecond)
		for _, s := range nodes {
			s.Start()
		}
		ended := 0
		time.Sleep(20 * time.Second)
		for _, s := range nodes {
			select {
			case <-s.Node.Done():
				wantRefusal(t, s, raftnode.ErrForming, "--expect")
				ended++
			default:
			}
		}
		// Either two formed the cluster and the third joined it, or all three fail.
		if ended != 0 && ended != 3 {
			t.Errorf("%d of 3 servers stopped, want none or all", ended)
		}
	})
}

// A server forms its own cluster even at an address where another cluster had a server with a
// different name.
func TestBootstrap_AtOtherClustersOldAddress(t *testing.T) {
	nodetest.WithCluster(t, 1, func(c *raftnode.Config) {
		if c.Name == "x" {
			c.Expect, c.Join = 1, nil
		} else {
			c.Join = []string{"s1:7421", "x:7421"}
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		x := c.Add("x")
		x.Start()
		c.Leader(l)
		if x.Node.Cluster() == l.Node.Cluster() {
			t.Error("x joined a cluster that is not in its Join")
		}
	})
}

// Only one server of a cluster is left. It joined later, has no quorum, and has restarted. It keeps
// probing the bootstrap server's address. A server with another name at that address ignores it,
// but the bootstrap server with an empty disk is rejected.
func TestBootstrap_ProbedByStrayServer(t *testing.T) {
	for _, name := range []string{"x", "s1"} {
		nodetest.WithCluster(t, 2, func(c *raftnode.Config) {
			c.Join, c.Expect = nil, 1
			if c.Name == "s2" {
				c.Join, c.Expect = []string{"s1:7421"}, 0
			}
		}, func(t *testing.T, c *raftnodetest.Cluster) {
			nodetest.AwaitConvergence(t, c, 2)
			time.Sleep(5 * time.Second) // both servers are voters
			first, stray := c.Servers[0], c.Servers[1]
			stray.Stop()
			first.Stop()
			stray.Start()
			x := c.Add(name)
			x.Host = first.Host
			x.Start()
			if name == first.Name {
				wantRefusal(t, x, raftnode.ErrOtherDisk, "with --join")
			} else if c.Leader(nil) != x {
				t.Error("the stray server is the leader, want x")
			}
		})
	}
}

// A server that only joins does not become a bootstrap server, even if it starts first.
func TestBootstrap_ExcludesJoinOnlyServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, 0, func(c *raftnode.Config) {
			c.Expect = 2
			if c.Name == "late" {
				c.Expect = 0
			}
		})
		defer c.Close()
		late, a, b := c.Add("late"), c.Add("s1"), c.Add("s2")
		late.Start()
		time.Sleep(3 * time.Second)
		a.Start()
		b.Start()
		nodetest.AwaitConvergence(t, c, 3)
		if names := a.Node.Founders(); !slices.Equal(names, []string{"s1", "s2"}) {
			t.Errorf("got bootstrap servers %v, want s1 and s2", names)
		}
	})
}

// A bootstrap server may first hear of its cluster from a server that has just joined and does not
// know the cluster's servers yet.
func TestBootstrap_LearnsClusterFromJoiner(t *testing.T) {
	for _, late := range []time.Duration{0, 60 * time.Millisecond, 120 * time.Millisecond, 240 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			c := raftnodetest.NewCluster(t, 0, func(c *raftnode.Config) {
				c.Expect = 2
				if c.Name == "joins" {
					c.Expect = 0
				}
			})
			defer c.Close()
			joins, a, b := c.Add("joins"), c.Add("s1"), c.Add("s2")
			c.Network.Delay("s1", "s2", late)
			joins.Start()
			time.Sleep(3 * time.Second)
			a.Start()
			b.Start()
			time.Sleep(3 * time.Second)
			c.Network.Delay("s1", "s2", 0)
			nodetest.AwaitConvergence(t, c, 3)
			for _, s := range []*raftnodetest.Server{a, b} {
				if names := s.Node.Founders(); !slices.Equal(names, []string{"s1", "s2"}) {
					t.Errorf("delay %v: got bootstrap servers %v from %s, want s1 and s2", late, names, s.Name)
				}
			}
		})
	}
}

// lateNetwork takes a second to report the address of the Raft listener.
type lateNetwork struct{ raftnode.Network }

func (n lateNetwork) Listen(address string) (net.Listener, error) {
	l, err := n.Network.Listen(address)
	if !strings.HasSuffix(address, ":7421") {
		return l, err
	}
	return lateListener{l}, err
}

type lateListener struct{ net.Listener }

func (l lateListener) Addr() net.Addr {
	time.Sleep(time.Second)
	return l.Listener.Addr()
}

// A server that is contacted as soon as it listens, before it knows its own address, still becomes
// a bootstrap server with that address.
func TestBootstrap_ContactedWhileOpening(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, 0, func(config *raftnode.Config) {
			if config.Name == "s2" {
				config.Seams.Network = lateNetwork{config.Seams.Network}
			}
		})
		defer c.Close()
		c.Add("s1")
		c.Add("s2")
		c.Servers[0].Start()
		c.Servers[1].Start()
		c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 2)
		for _, s := range c.Servers {
			if list := s.Node.FounderAddresses(); slices.Contains(list, "") || len(list) != 2 {
				t.Errorf("%s has the bootstrap addresses %q, want two nonempty ones", s.Name, list)
			}
		}
	})
}

func bootstrapFields(name string) map[string]any {
	return map[string]any{"server": name, "incarnation": "disk-" + name, "address": name + ":7421"}
}

// The test plays the other servers while a cluster forms. The enclosing handshake is filled in at a
// different moment than the hello, so its cluster ID must be ignored.
func TestBootstrap_FormsFromHellos(t *testing.T) {
	const cluster = "abcdefghijklmnopqrst"
	for _, tt := range []struct {
		name string
		// say sends the hellos. all lists the bootstrap servers, including s1 with its real incarnation.
		say     func(hello func(server, greeting string, hello map[string]any), all []any)
		cluster string // "" for none yet, or "formed" for the ID that the three servers derive
	}{
		{"only the handshake has a cluster", func(hello func(string, string, map[string]any), all []any) {
			hello("s2", cluster, map[string]any{"sees": all[:2]})
		}, ""},
		{"only the hello has a cluster", func(hello func(string, string, map[string]any), all []any) {
			hello("s2", "", map[string]any{"cluster": cluster, "founders": all, "servers": map[string]any{}})
		}, cluster},
		{"both have a cluster", func(hello func(string, string, map[string]any), all []any) {
			hello("s2", cluster, map[string]any{"cluster": cluster, "founders": all, "servers": map[string]any{}})
		}, cluster},
		{"all see all, and one has formed the cluster since", func(hello func(string, string, map[string]any), all []any) {
			hello("s2", cluster, map[string]any{"sees": all})
			hello("s3", "", map[string]any{"sees": all})
		}, "formed"},
		{"all see all, and two have formed the cluster since", func(hello func(string, string, map[string]any), all []any) {
			hello("s2", cluster, map[string]any{"sees": all})
			hello("s3", cluster, map[string]any{"sees": all})
		}, "formed"},
		{"one does not see all yet", func(hello func(string, string, map[string]any), all []any) {
			hello("s2", "", map[string]any{"sees": all})
			hello("s3", "", map[string]any{"sees": all[1:]})
		}, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := raftnodetest.NewCluster(t, 0, func(c *raftnode.Config) { c.Expect, c.Join = 3, []string{"s2:7421", "s3:7421"} })
			defer c.Close()
			s := c.Add("s1")
			s.Start()
			hello := func(server, cluster string, hello map[string]any) {
				fields := bootstrapFields(server)
				fields["cluster"], fields["hello"] = cluster, hello
				exchangeHandshake(t, c, s, nodetest.KindHello, fields)
			}
			time.Sleep(2 * time.Second) // no cluster has probed it
			self := bootstrapFields("s1")
			self["incarnation"] = exchangeHandshake(t, c, s, nodetest.KindHello, map[string]any{"server": "client", "incarnation": "x", "address": "client:1"})["incarnation"]
			tt.say(hello, []any{self, bootstrapFields("s2"), bootstrapFields("s3")})
			time.Sleep(500 * time.Millisecond)
			got := s.Node.Cluster()
			if tt.cluster == "formed" && got == cluster || tt.cluster != "formed" && got != tt.cluster || tt.cluster != "" && got == "" {
				t.Errorf("%s: the cluster is %q, want %q", tt.name, got, tt.cluster)
			}
			if tt.cluster == "" {
				return
			}
			if names := s.Node.Founders(); !slices.Equal(names, []string{"s1", "s2", "s3"}) {
				t.Errorf("%s: got bootstrap servers %v, want s1 to s3", tt.name, names)
			}
			// A bootstrap server's Raft configuration has all bootstrap servers, even if the others
			// never start.
			if g := s.Node.Group(); g == nil || len(g.Servers()) != 3 {
				t.Errorf("%s: the Raft configuration does not have the three bootstrap servers", tt.name)
			}
		})
	}
}

// A bootstrap server is killed before it learns that the cluster has formed. When it restarts, a
// server that joined later responds first, and does not have the bootstrap server in its state.
func TestBootstrap_ServerKilledWhileForming(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, 0, func(c *raftnode.Config) {
			c.Join = []string{"joins:7421", "s1:7421", "s2:7421", "s3:7421"}
			c.Expect = 3
			if c.Name == "joins" {
				c.Expect = 0
			}
		})
		defer c.Close()
		s1, s2, s3 := c.Add("s1"), c.Add("s2"), c.Add("s3")
		s1.Start()
		s2.Start()
		time.Sleep(3 * time.Second)
		hears := func(late time.Duration) {
			c.Network.Delay(s1.Host, s3.Host, late)
			c.Network.Delay(s2.Host, s3.Host, late)
		}
		hears(20 * time.Millisecond)
		s3.Start()
		for s1.Node.Cluster() == "" && s2.Node.Cluster() == "" {
			time.Sleep(time.Millisecond)
		}
		if s3.Node.Cluster() != "" {
			t.Fatal("s3 learned the cluster's ID before the test could kill it")
		}
		s3.Kill()
		hears(0)
		c.Add("joins").Start()
		time.Sleep(5 * time.Second)
		s3.Start()
		nodetest.AwaitConvergence(t, c, 4)
		if names := s3.Node.Founders(); !slices.Equal(names, []string{"s1", "s2", "s3"}) {
			t.Errorf("got bootstrap servers %v, want s1 to s3", names)
		}
	})
}
