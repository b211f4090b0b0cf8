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
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/internal/port"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// sendHandshake sends a handshake without expecting a reply, because it may make the server stop.
func sendHandshake(t *testing.T, c *raftnodetest.Cluster, s *raftnodetest.Server, kind byte, fields map[string]any) {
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

// helloDroppingNetwork is a network that fails outgoing hellos while on is set.
type helloDroppingNetwork struct {
	raftnode.Network
	on *atomic.Bool
}

var errNoHello = errors.New("hello dropped")

// Dial returns a connection that fails hellos.
func (n helloDroppingNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return helloDroppingConn{conn, n.on}, nil
}

type helloDroppingConn struct {
	net.Conn
	on *atomic.Bool
}

// Write passes on everything except a hello.
func (c helloDroppingConn) Write(b []byte) (int, error) {
	if c.on.Load() && bytes.HasPrefix(b, []byte("BRTH")) && len(b) > 5 && b[5] == nodetest.KindHello {
		return 0, errNoHello
	}
	return c.Conn.Write(b)
}

// A removed server that gets no hellos stops at the latest when its connections are rejected.
func TestRemovedServer_StopsWhenRejected(t *testing.T) {
	var on atomic.Bool
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) { c.Seams.Network = helloDroppingNetwork{c.Seams.Network, &on} }, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		out := c.Others(l)[0]
		out.Kill()
		on.Store(true)
		removeServer(t, c, l, out.Name)
		out.Start()
		wantRefusal(t, out, raftnode.ErrRemoved, "under a new --name")
		if err := out.Node.Wait(); !strings.Contains(fmt.Sprint(err), "according to s") {
			t.Errorf("got %v, want the name of the server that reported the removal", err)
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
			fields := bootstrapFields("s9")
			fields["cluster"], fields["hello"] = cluster, map[string]any{"cluster": cluster, "removed": []string{"s8", s.Name}}
			sendHandshake(t, c, s, nodetest.KindHello, fields)
		}
		hello("another")
		time.Sleep(time.Minute)
		wantRunning(t, s)
		hello(s.Node.Cluster())
		wantRefusal(t, s, raftnode.ErrRemoved, "under a new --name")
	})
}

// dialCountingNetwork is a network that counts the dials to one host.
type dialCountingNetwork struct {
	port.Network
	host string
	n    *atomic.Int64
}

func (d dialCountingNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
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
		c.Seams.Network = dialCountingNetwork{c.Seams.Network, "s4", &n}
		c.Join = []string{"s1:7421", "s2:7421", "s3:7421"}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 4)
		c.Servers[3].Kill()
		l := c.Leader(nil)
		nodetest.Status(t, c, l) // this dials the server that is down
		removeServer(t, c, l, "s4")
		time.Sleep(2 * time.Minute)
		n.Store(0)
		time.Sleep(time.Minute)
		if n := n.Load(); n != 0 {
			t.Errorf("got %d dials to the removed server in a minute, want 0", n)
		}
		for _, s := range c.Servers[:3] { // a restarted server has not applied the removal from its log yet
			s.Stop()
			s.Start()
			time.Sleep(5 * time.Second)
		}
		if n := n.Load(); n != 0 {
			t.Errorf("got %d dials to the removed server after restarts, want 0", n)
		}
	})
}

// A joining server gets the list of all bootstrap servers, and a restarted server has the state of
// its last snapshot until there is a leader. Both may include a removed server.
func TestRemovedServer_IsNotDialedFromOldState(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	var n atomic.Int64
	nodetest.WithCluster(t, 4, func(c *raftnode.Config) {
		c.Seams.Network = dialCountingNetwork{c.Seams.Network, "s4", &n}
		c.Join = []string{"s1:7421", "s2:7421", "s3:7421"}
		if c.Name == "s5" {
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
		removeServer(t, c, c.Leader(nil), "s4")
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
			t.Errorf("got %d dials to the removed server from a server without a quorum, want 0", n)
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
			t.Errorf("got %d dials to the removed server from a new server, want 0", n)
		}
		nodetest.AwaitConvergence(t, c, 4)
	})
}

// wantRefusal waits until a server stops by itself, and checks the reason and the hint.
func wantRefusal(t *testing.T, s *raftnodetest.Server, want error, next string) {
	t.Helper()
	select {
	case <-s.Node.Done():
	case <-time.After(time.Minute):
		t.Fatalf("%s is still running, want %v", s.Name, want)
	}
	err := s.Node.Wait()
	if r, ok := errors.AsType[*raftnode.RefusedError](err); !errors.Is(err, want) || !ok || !strings.Contains(r.Next, next) {
		t.Errorf("%s stopped with %v, want %v and %q", s.Name, err, want, next)
	}
}

func TestRemovedServer_StopsAndCannotRejoin(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		out := c.Others(l)[0]
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		removeServer(t, c, l, out.Name)
		wantRefusal(t, out, raftnode.ErrRemoved, "under a new --name")
		out.Stop()
		out.Start()
		wantRefusal(t, out, raftnode.ErrRemoved, "under a new --name")
		_, err := apiv1.NewClusterClient(c.Dial("client", l)).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: "nobody"})
		if r, _, _ := apiv1.ReasonOf(err); r != apiv1.ReasonInvalidArgument {
			t.Errorf("removal of an unknown server: got %v, want INVALID_ARGUMENT", err)
		}
	})
}

// If a bootstrap server is removed before it has registered, the state has no incarnation for its
// name. It must still get ErrRemoved and not ErrOtherDisk, whether it learns of the removal from
// its own state or from a hello before it has a cluster.
func TestRemovedServer_BeforeRegistration(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		out := c.Others(l)[0]
		bar, err := fsm.Encode(fsm.Command{Body: &fsm.RemoveServer{Name: out.Name}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := l.Node.Group().Propose(t.Context(), bar); err != nil {
			t.Fatal(err)
		}
		wantRefusal(t, out, raftnode.ErrRemoved, "under a new --name")
		out.Stop()
		out.Dir = t.TempDir()
		out.Start()
		wantRefusal(t, out, raftnode.ErrRemoved, "under a new --name")
	})
}

// A removal is interrupted after the server has left Raft's configuration, before its name is
// retired. The leader finishes the removal, and the server does not undo it, whether it is running
// or restarts later.
func TestRemoveServer_FinishesAfterInterruption(t *testing.T) {
	for name, tt := range map[string]struct{ joined, down bool }{"bootstrap server": {}, "joined server": {joined: true}, "stopped server": {down: true}} {
		t.Run(name, func(t *testing.T) {
			nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
				nodetest.AwaitConvergence(t, c, 3)
				time.Sleep(2 * time.Second) // all servers have registered
				out := c.Others(c.Leader(nil))[0]
				if tt.joined {
					out = c.Add("s4")
					out.Start()
					nodetest.AwaitConvergence(t, c, 4)
					time.Sleep(5 * time.Second) // it has been promoted
				}
				l := c.Leader(out)
				if tt.down {
					out.Kill()
				}
				if err := l.Node.Group().RemoveServer(t.Context(), out.Name); err != nil {
					t.Fatal(err)
				}
				if tt.down {
					time.Sleep(time.Second)
				} else {
					wantRefusal(t, out, raftnode.ErrRemoved, "under a new --name")
					out.Stop()
				}
				out.Start()
				wantRefusal(t, out, raftnode.ErrRemoved, "under a new --name")
				if s := l.Node.Group().Servers(); slices.ContainsFunc(s, func(x raftgroup.Server) bool { return x.Name == out.Name }) {
					t.Errorf("got Raft servers %v, want them without %s", s, out.Name)
				}
			})
		})
	}
}

// One of three servers is down, and an operator removes another. The remaining two would have no
// quorum.
func TestRemoveServer_PreservesQuorum(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		l := c.Leader(nil)
		down, other := c.Others(l)[0], c.Others(l)[1]
		down.Kill()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		remove := func(name string) error {
			_, err := apiv1.NewClusterClient(c.Dial("client", l)).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: name})
			return err
		}
		if r, _, _ := apiv1.ReasonOf(remove(other.Name)); r != apiv1.ReasonInvalidArgument {
			t.Errorf("removal that would lose the quorum: got %v, want INVALID_ARGUMENT", r)
		}
		time.Sleep(10 * time.Second)
		if !l.Node.IsLeader() {
			t.Fatal("no leader")
		}
		for _, s := range []*raftnodetest.Server{down, other} { // in this order both can be removed
			if err := remove(s.Name); err != nil {
				t.Errorf("removal of %s: %v", s.Name, err)
			}
		}
	})
}

// If the caller cancels before all voters have responded, the quorum check is inconclusive and the
// server stays.
func TestRemoveServer_CanceledDuringQuorumCheck(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		l := c.Leader(nil)
		vanished, other := c.Others(l)[0], c.Others(l)[1]
		vanished.Isolate(true)
		time.Sleep(5 * time.Second)
		ctx, cancel := context.WithTimeout(context.Background(), 800*time.Millisecond)
		defer cancel()
		_, err := apiv1.NewClusterClient(c.Dial("client", l)).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: other.Name})
		if err == nil {
			t.Error("RemoveServer succeeded, want an error")
		}
		time.Sleep(10 * time.Second)
		if got := c.Leader(nil); got != l || len(l.Node.Group().Servers()) != 3 {
			t.Errorf("got leader %s and servers %v, want both unchanged", got.Name, l.Node.Group().Servers())
		}
		vanished.Isolate(false)
	})
}

func TestRemoveServer_Leader(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		removeServer(t, c, l, l.Name)
		wantRefusal(t, l, raftnode.ErrRemoved, "")
		l.Stop()
		c.Leader(l)
		nodetest.AwaitConvergence(t, c, 2)
	})
}

// If the deadline passes halfway through a removal, the error must not claim that nothing changed.
func TestRemoveServer_DeadlineIsUnknownOutcome(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	unknown := 0
	for limit := 160 * time.Millisecond; limit < 480*time.Millisecond; limit += 20 * time.Millisecond {
		nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
			l := c.Leader(nil)
			nodetest.AwaitConvergence(t, c, 3)
			nodetest.DelayLinks(c, 40*time.Millisecond)
			ctx, cancel := context.WithTimeout(context.Background(), limit)
			defer cancel()
			_, err := apiv1.NewClusterClient(c.Dial("client", l)).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: c.Others(l)[0].Name})
			if nodetest.Reason(err) == apiv1.ReasonOutcomeUnknown {
				unknown++
			}
			if left := len(l.Node.Group().Servers()); claimsNoChange(err) && left < 3 {
				t.Errorf("timeout %v: %v claims no change, but %d of 3 servers are left", limit, err, left)
			}
		})
	}
	if unknown == 0 {
		t.Error("no deadline passed during a removal")
	}
}

// removeServer removes the named server with a call to s.
func removeServer(t *testing.T, c *raftnodetest.Cluster, s *raftnodetest.Server, name string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if _, err := apiv1.NewClusterClient(c.Dial("client", s)).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: name}); err != nil {
		t.Fatalf("remove %s: %v", name, err)
	}
}
