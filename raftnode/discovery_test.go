package raftnode_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/internal/port"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// greet sends a handshake to a server's Raft port and returns the reply.
func greet(t *testing.T, c *raftnodetest.Cluster, s *raftnodetest.Server, kind byte, fields map[string]any) map[string]any {
	t.Helper()
	conn, err := c.Network.Host("client").Dial(context.Background(), s.Host+":7421")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write(nodetest.Handshake(1, kind, fields)); err != nil {
		t.Fatal(err)
	}
	reply, err := nodetest.ReadHandshakeReply(conn)
	if err != nil {
		t.Fatal(err)
	}
	return reply
}

// tell sends a handshake without expecting a reply, because it may make the server stop.
func tell(t *testing.T, c *raftnodetest.Cluster, s *raftnodetest.Server, kind byte, fields map[string]any) {
	t.Helper()
	conn, err := c.Network.Host("client").Dial(context.Background(), s.Host+":7421")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write(nodetest.Handshake(1, kind, fields)); err != nil {
		t.Fatal(err)
	}
	if _, err := nodetest.ReadHandshakeReply(conn); err != nil && err != io.EOF {
		t.Fatal(err)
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
// a founder with that address.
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
				t.Errorf("the founders, as %s has them, are at %q", s.Name, list)
			}
		}
	})
}

func founder(name string) map[string]any {
	return map[string]any{"server": name, "incarnation": "disk-" + name, "address": name + ":7421"}
}

// The test plays the other servers while a cluster forms. The enclosing handshake is filled in at a
// different moment than the hello, so its cluster ID must be ignored.
func TestBootstrap_FormsFromHellos(t *testing.T) {
	const cluster = "abcdefghijklmnopqrst"
	for _, tt := range []struct {
		name string
		// say sends the hellos. all lists the founders, including s1 with its real incarnation.
		say     func(hello func(server, greeting string, hello map[string]any), all []any)
		cluster string // "" for none yet, or "formed" for the ID that the three servers derive
	}{
		{"the greeting has a cluster and the hello has none", func(hello func(string, string, map[string]any), all []any) {
			hello("s2", cluster, map[string]any{"sees": all[:2]})
		}, ""},
		{"the hello has a cluster and the greeting has none", func(hello func(string, string, map[string]any), all []any) {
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
				fields := founder(server)
				fields["cluster"], fields["hello"] = cluster, hello
				greet(t, c, s, nodetest.KindHello, fields)
			}
			time.Sleep(2 * time.Second) // no cluster has probed it
			self := founder("s1")
			self["incarnation"] = greet(t, c, s, nodetest.KindHello, map[string]any{"server": "client", "incarnation": "x", "address": "client:1"})["incarnation"]
			tt.say(hello, []any{self, founder("s2"), founder("s3")})
			time.Sleep(500 * time.Millisecond)
			got := s.Node.Cluster()
			if tt.cluster == "formed" && got == cluster || tt.cluster != "formed" && got != tt.cluster || tt.cluster != "" && got == "" {
				t.Errorf("%s: the cluster is %q, want %q", tt.name, got, tt.cluster)
			}
			if tt.cluster == "" {
				return
			}
			if names := s.Node.Founders(); !slices.Equal(names, []string{"s1", "s2", "s3"}) {
				t.Errorf("%s: the founders are %v", tt.name, names)
			}
			// A founder's Raft configuration has all founders, even if the others never start.
			if g := s.Node.Group(); g == nil || len(g.Servers()) != 3 {
				t.Errorf("%s: its group is not formed of the founders", tt.name)
			}
		})
	}
}

// Every rejected handshake names its reason.
func TestHandshake_RejectionReasons(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		out := c.Others(l)[0]
		self := greet(t, c, out, nodetest.KindHello, map[string]any{"server": "client", "incarnation": "x", "address": "client:1"})
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if _, err := apiv1.NewClusterClient(c.Dial("client", l)).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: out.Name}); err != nil {
			t.Fatal(err)
		}
		late := c.Add("s4")
		config := late.Config()
		config.Join = []string{"nowhere:1"}
		waits, err := raftnode.Open(config)
		if err != nil {
			t.Fatal(err)
		}
		defer waits.Close(ctx)
		cluster := l.Node.Cluster()
		for _, tt := range []struct {
			at     *raftnodetest.Server
			server string
			disk   any
			to     string
			of     string
			want   string
		}{
			{late, "s9", "x", "s4", cluster, "no cluster"},
			{l, "s9", "x", l.Name, "another", "other cluster"},
			{l, "s9", "x", out.Name, cluster, "other server"},
			{l, l.Name, "x", l.Name, cluster, "other disk"},
			{l, out.Name, self["incarnation"], l.Name, cluster, "removed"},
			{l, out.Name, "x", l.Name, cluster, "removed"},
		} {
			for _, kind := range []byte{nodetest.KindRaft, nodetest.KindPeer} {
				reply := greet(t, c, tt.at, kind, map[string]any{"cluster": tt.of, "server": tt.server, "incarnation": tt.disk, "address": "client:1", "to": tt.to})
				if r := nodetest.Field(reply, "refused"); nodetest.Field(r, "reason") != tt.want || nodetest.Field(r, "by") != tt.at.Name {
					t.Errorf("%s, kind %d: %v, want %q", tt.server, kind, reply, tt.want)
				}
			}
		}
	})
}

// noHellos is a network that fails outgoing hellos while on is set.
type noHellos struct {
	raftnode.Network
	on *atomic.Bool
}

var errNoHello = errors.New("no hello goes out")

// Dial returns a connection that fails hellos.
func (n noHellos) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return noHelloConn{conn, n.on}, nil
}

type noHelloConn struct {
	net.Conn
	on *atomic.Bool
}

// Write passes on everything except a hello.
func (c noHelloConn) Write(b []byte) (int, error) {
	if c.on.Load() && bytes.HasPrefix(b, []byte("BRTH")) && len(b) > 5 && b[5] == nodetest.KindHello {
		return 0, errNoHello
	}
	return c.Conn.Write(b)
}

// A removed server that gets no hellos stops at the latest when its connections are rejected.
func TestRemovedServer_StopsWhenRejected(t *testing.T) {
	var on atomic.Bool
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) { c.Seams.Network = noHellos{c.Seams.Network, &on} }, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		out := c.Others(l)[0]
		out.Kill()
		on.Store(true)
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if _, err := apiv1.NewClusterClient(c.Dial("client", l)).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: out.Name}); err != nil {
			t.Fatal(err)
		}
		out.Start()
		refusal(t, out, raftnode.ErrRemoved, "under a new --name")
		if err := out.Node.Wait(); !strings.Contains(fmt.Sprint(err), "according to s") {
			t.Errorf("it does not say who told it: %v", err)
		}
		out.Stop()
		nodetest.AwaitConvergence(t, c, 2)
	})
}

// A running server that no longer gets entries learns of its removal from a peer's hello.
func TestRemovedServer_StopsOnHello(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Leader(nil)
		hello := func(cluster string) {
			fields := founder("s9")
			fields["cluster"], fields["hello"] = cluster, map[string]any{"cluster": cluster, "removed": []string{"s8", s.Name}}
			tell(t, c, s, nodetest.KindHello, fields)
		}
		hello("another")
		time.Sleep(time.Minute)
		select {
		case <-s.Node.Done():
			t.Fatalf("another cluster's removal ended it: %v", s.Node.Wait())
		default:
		}
		hello(s.Node.Cluster())
		refusal(t, s, raftnode.ErrRemoved, "under a new --name")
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
		select {
		case <-s.Node.Done():
			t.Fatalf("%s ended: %v", s.Name, s.Node.Wait())
		default:
		}
		nodetest.AwaitConvergence(t, c, 3)
	})
}

// dials is a network that counts the dials to one host.
type dials struct {
	port.Network
	host string
	n    *atomic.Int64
}

func (d dials) Dial(ctx context.Context, address string) (net.Conn, error) {
	if strings.HasPrefix(address, d.host+":") {
		d.n.Add(1)
	}
	return d.Network.Dial(ctx, address)
}

// Servers eventually stop dialing a removed server, whose address may have been reassigned.
func TestRemovedServer_IsNotDialed(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	var n atomic.Int64
	nodetest.WithCluster(t, 4, func(c *raftnode.Config) {
		c.Seams.Network = dials{c.Seams.Network, "s4", &n}
		c.Join = []string{"s1:7421", "s2:7421", "s3:7421"}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 4)
		c.Servers[3].Kill()
		l := c.Leader(nil)
		nodetest.Status(t, c, l) // this dials the server that is down
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if _, err := apiv1.NewClusterClient(c.Dial("client", l)).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: "s4"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		n.Store(0)
		time.Sleep(time.Minute)
		if n := n.Load(); n != 0 {
			t.Errorf("%d connections were asked for in a minute", n)
		}
		for _, s := range c.Servers[:3] { // a restarted server has not applied the removal from its log yet
			s.Stop()
			s.Start()
			time.Sleep(5 * time.Second)
		}
		if n := n.Load(); n != 0 {
			t.Errorf("%d connections were asked for when the others were started again", n)
		}
	})
}

// A joining server gets the list of all founders, and a restarted server has the state of its last
// snapshot until there is a leader. Both may include a removed server.
func TestRemovedServer_IsNotDialedFromOldState(t *testing.T) {
	var n atomic.Int64
	nodetest.WithCluster(t, 4, func(c *raftnode.Config) {
		c.Seams.Network = dials{c.Seams.Network, "s4", &n}
		if c.Join = []string{"s1:7421", "s2:7421", "s3:7421"}; c.Name == "s5" {
			c.Expect = 0
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 4)
		time.Sleep(5 * time.Second) // all servers have registered
		left := c.Servers[:3]
		for _, s := range left {
			if err := s.Node.Group().TakeSnapshot(); err != nil {
				t.Fatal(err)
			}
		}
		c.Servers[3].Kill()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if _, err := apiv1.NewClusterClient(c.Dial("client", c.Leader(nil))).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: "s4"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		for _, s := range left {
			s.Kill()
		}
		n.Store(0)
		for range 2 { // the second start uses the addresses that the first one saved
			left[0].Start()
			time.Sleep(5 * time.Second)
			left[0].Kill()
		}
		if n := n.Load(); n != 0 {
			t.Errorf("%d connections were asked for by one that was back before the others", n)
		}
		for _, s := range left {
			s.Start()
		}
		c.Leader(nil)
		time.Sleep(5 * time.Second)
		n.Store(0)
		x := c.Add("s5")
		for _, s := range left {
			// it runs a round of hellos after joining, before it has the state
			c.Network.Delay(s.Host, x.Host, 30*time.Millisecond)
		}
		x.Start()
		time.Sleep(10 * time.Second)
		if n := n.Load(); n != 0 {
			t.Errorf("%d connections were asked for by one that joined", n)
		}
		nodetest.AwaitConvergence(t, c, 4)
	})
}

// nameless is a network on which one host name does not resolve.
type nameless struct {
	port.Network
	host string
}

func (n nameless) Dial(ctx context.Context, address string) (net.Conn, error) {
	if strings.HasPrefix(address, n.host+":") {
		return nil, &net.DNSError{Err: "no such host", Name: n.host, IsNotFound: true}
	}
	return n.Network.Dial(ctx, address)
}

// The name of a server that has not started yet may not resolve for a long time, and that of a
// replaced server never will.
func TestDiscovery_ThrottlesUnknownHostWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		c := raftnodetest.NewCluster(t, 0, func(config *raftnode.Config) {
			config.Seams.Network = nameless{config.Seams.Network, "s2"}
			config.Join, config.Expect = []string{"s2:7421"}, 2
			config.Logger = hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Warn})
		})
		c.Add("s1").Start()
		time.Sleep(5*time.Minute - time.Second)
		c.Close()
		if n := strings.Count(log.String(), "address=s2:7421"); n != 5 {
			t.Errorf("%d warnings in five minutes, want 5:\n%.1000s", n, log.String())
		}
	})
}

// A server that listens on all interfaces advertises its machine's name, which other servers may be
// unable to resolve.
func TestDiscovery_HintsAtUnresolvableAdvertise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		c := raftnodetest.NewCluster(t, 0, func(config *raftnode.Config) {
			config.Join, config.Expect = []string{"s1:7421", "s2:7421"}, 2
			if config.Name == "s1" {
				config.Seams.Network = nameless{config.Seams.Network, "vm2"}
				config.Logger = hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Warn})
			} else {
				config.Advertise = "vm2"
			}
		})
		c.Add("s1").Start()
		c.Add("s2").Start()
		time.Sleep(5 * time.Second)
		c.Close()
		if !strings.Contains(log.String(), "--advertise") || !strings.Contains(log.String(), "address=vm2:7421") {
			t.Errorf("it says\n%.1000s", log.String())
		}
	})
}

// A server's HTTP port behaves like this, because it waits for the end of a line.
func TestDiscovery_ThrottlesUnresponsivePortWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		c := raftnodetest.NewCluster(t, 0, func(config *raftnode.Config) {
			config.Join, config.Expect = []string{"s2:7422"}, 0
			config.Logger = hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Warn})
		})
		l, err := c.Network.Host("s2").Listen("s2:7422")
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			for {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				_, _ = io.Copy(io.Discard, conn)
				_ = conn.Close()
			}
		}()
		c.Add("s1").Start()
		time.Sleep(2*time.Minute - 5*time.Second)
		c.Close()
		_ = l.Close()
		if n := strings.Count(log.String(), "address=s2:7422"); n != 2 {
			t.Errorf("%d warnings in two minutes, want 2:\n%.1000s", n, log.String())
		}
	})
}

// A founder is killed before it learns that the cluster has formed. When it restarts, a server that
// joined later responds first, and does not have the founder in its state.
func TestBootstrap_ServerKilledWhileForming(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, 0, func(c *raftnode.Config) {
			c.Join = []string{"joins:7421", "s1:7421", "s2:7421", "s3:7421"}
			if c.Expect = 3; c.Name == "joins" {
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
			t.Fatal("it has heard of the cluster already")
		}
		s3.Kill()
		hears(0)
		c.Add("joins").Start()
		time.Sleep(5 * time.Second)
		s3.Start()
		nodetest.AwaitConvergence(t, c, 4)
		if names := s3.Node.Founders(); !slices.Equal(names, []string{"s1", "s2", "s3"}) {
			t.Errorf("the founders are %v", names)
		}
	})
}
