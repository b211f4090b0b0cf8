package raftnode_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/longtest"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
	"github.com/berth/berth/snapshot"
)

func TestBootstrap_ThreeServers(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		begin := time.Now()
		l := c.Leader(nil)
		if took := time.Since(begin); took > 4*time.Second {
			t.Errorf("formed after %v", took)
		}
		for _, s := range c.Servers {
			resp := nodetest.Status(t, c, s)
			if resp.Leader != l.Name || !resp.Healthy || len(resp.Servers) != 3 || resp.Cluster != l.Node.Cluster() {
				t.Errorf("%s: status %v", s.Name, resp)
			}
			if want := s != l; (resp.Read.ForwardedBy == s.Name) != want {
				t.Errorf("%s: forwarded by %q", s.Name, resp.Read.ForwardedBy)
			}
		}
		nodetest.AwaitConvergence(t, c, 3)
	})
}

// A status without problems lists all servers, so a caller that waits for a healthy cluster can
// rely on the list.
func TestStatus_ReportsUnregisteredServer(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		for {
			resp, missing := nodetest.Status(t, c, c.Leader(nil)), ""
			for _, s := range resp.Servers {
				if s.GrpcAddress == "" {
					missing = s.Name
				}
			}
			if missing == "" && len(resp.Problems) == 0 {
				return
			}
			if missing != "" && !strings.Contains(strings.Join(resp.Problems, "\n"), missing) {
				t.Fatalf("where %s is is not known, and the problems are %q", missing, resp.Problems)
			}
			time.Sleep(10 * time.Millisecond)
		}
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
// must still become founders.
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
					t.Errorf("round %d: the founders, as %s has them, are %v", i, s.Name, names)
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
			if _, _, err := send(t, c, "s1:7421", nodetest.Handshake(1, nodetest.KindHello, g)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			if got := s.Node.Cluster(); got != tt.hello {
				t.Errorf("the greeting is of cluster %q, the hello of %q: the server is of %q", tt.greeting, tt.hello, got)
			}
		})
	}
}

func TestJoin_PromotesNewServer(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		late := c.Add("s4")
		late.Start()
		for range 600 {
			resp := nodetest.Status(t, c, c.Leader(nil))
			voters := 0
			for _, s := range resp.Servers {
				if s.Role == apiv1.Role_LEADER || s.Role == apiv1.Role_FOLLOWER {
					voters++
				}
			}
			if voters == 4 {
				nodetest.AwaitConvergence(t, c, 4)
				return
			}
			time.Sleep(50 * time.Millisecond)
		}
		t.Fatal("the fourth server was not given a vote in half a minute")
	})
}

// A server reports that it is a voter only when it is one, because an operator who replaces servers
// removes the next old one at that point.
func TestJoin_ReportsVoterOnlyAfterPromotion(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		late := c.Add("s4")
		nodetest.DelayLinks(c, 20*time.Millisecond)
		late.Start()
		client := apiv1.NewClusterClient(c.Dial("client", late))
		for range 30000 {
			time.Sleep(time.Millisecond)
			s, err := client.ServerStatus(t.Context(), &apiv1.ServerStatusRequest{})
			if err != nil || s.Role != apiv1.Role_FOLLOWER {
				continue
			}
			for _, x := range nodetest.Status(t, c, l).Servers {
				if x.Name == late.Name && x.Role == apiv1.Role_FOLLOWER {
					return
				}
			}
			t.Fatalf("it says that it has a vote, and for the leader it has none: %v", s)
		}
		t.Fatal("it was given no vote in half a minute")
	})
}

func TestRestart_KeepsCluster(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		cluster := c.Leader(nil).Node.Cluster()
		for range 3 {
			for _, s := range c.Servers {
				s.Kill()
			}
			for _, s := range c.Servers {
				s.Start()
			}
			if l := c.Leader(nil); l.Node.Cluster() != cluster {
				t.Errorf("the cluster is %s, was %s", l.Node.Cluster(), cluster)
			}
			nodetest.AwaitConvergence(t, c, 3)
		}
	})
}

func TestRestart_AllAddressesChange(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		for _, s := range c.Servers {
			s.Kill()
		}
		for i, s := range c.Servers {
			s.Host = fmt.Sprintf("moved%d", (i+1)%3)
		}
		for _, s := range c.Servers {
			s.Start()
		}
		c.Leader(nil)
		for range 500 {
			resp, moved := nodetest.Status(t, c, c.Leader(nil)), 0
			for _, s := range resp.Servers {
				if strings.HasPrefix(s.GrpcAddress, "moved") {
					moved++
				}
			}
			if moved == 3 {
				nodetest.AwaitConvergence(t, c, 3)
				return
			}
			time.Sleep(20 * time.Millisecond)
		}
		t.Fatal("the new addresses were not registered")
	})
}

// Join has the original addresses, none of which is still in use when the last server moves.
func TestRestart_AddressesChangeOneByOne(t *testing.T) {
	join := func(c *raftnode.Config) { c.Join = []string{"s1:7421", "s2:7421", "s3:7421"} }
	nodetest.WithCluster(t, 3, join, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		for _, s := range c.Servers {
			time.Sleep(5 * time.Second) // all servers know each other's addresses
			s.Stop()
			s.Host = "moved-" + s.Name
			s.Start()
		}
		time.Sleep(5 * time.Second)
		for _, s := range nodetest.Status(t, c, c.Leader(nil)).Servers {
			if !s.Reachable || !strings.HasPrefix(s.RaftAddress, "moved-") {
				t.Errorf("%s is known at %s, reachable %v", s.Name, s.RaftAddress, s.Reachable)
			}
		}
	})
}

func TestLog_ThrottledWhilePeersAreDown(t *testing.T) {
	var log bytes.Buffer
	listen := func(c *raftnode.Config) {
		if c.Name == "s1" {
			c.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
		}
	}
	nodetest.WithCluster(t, 3, listen, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		c.Servers[1].Stop()
		time.Sleep(time.Minute)
		c.Servers[2].Stop()
		time.Sleep(2 * time.Minute)
	})
	if n := bytes.Count(log.Bytes(), []byte("\n")); n > 60 || !strings.Contains(log.String(), "failed to make requestVote RPC") {
		t.Errorf("%d lines in three minutes, the last of them:\n%s", n, log.Bytes()[max(0, log.Len()-2000):])
	}
}

// None of the servers is a founder or at a Join address.
func TestRestart_AfterReplacingAllServers(t *testing.T) {
	join := func(c *raftnode.Config) { c.Join, c.Expect = []string{"s1:7421", "s2:7421", "s3:7421"}, 3 }
	nodetest.WithCluster(t, 3, join, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		for i, old := range c.Servers[:3] {
			c.Add(fmt.Sprint("s", i+4)).Start()
			time.Sleep(3 * time.Second) // it has been promoted
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			if _, err := apiv1.NewClusterClient(c.Dial("client", c.Leader(nil))).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: old.Name}); err != nil {
				t.Fatal(err)
			}
			cancel()
			old.Stop()
		}
		time.Sleep(5 * time.Second)
		for _, s := range c.Servers[3:] {
			s.Kill()
		}
		for _, s := range c.Servers[3:] {
			s.Start()
		}
		c.Leader(nil)
	})
}

// refusal waits until a server stops by itself, and checks the reason and the hint.
func refusal(t *testing.T, s *raftnodetest.Server, want error, next string) {
	t.Helper()
	select {
	case <-s.Node.Done():
	case <-time.After(time.Minute):
		t.Fatalf("%s goes on, want %v", s.Name, want)
	}
	err := s.Node.Wait()
	var r *raftnode.RefusedError
	if !errors.Is(err, want) || !errors.As(err, &r) || !strings.Contains(r.Next, next) {
		t.Errorf("%s ended with %v, want %v and %q", s.Name, err, want, next)
	}
}

func TestWipedDisk_IsRejected(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		time.Sleep(2 * time.Second) // all servers have registered
		wiped := c.Others(l)[0]
		wiped.Kill()
		if err := os.RemoveAll(wiped.Dir); err != nil {
			t.Fatal(err)
		}
		wiped.Start()
		refusal(t, wiped, raftnode.ErrOtherDisk, "berth server remove "+wiped.Name)
		wiped.Stop()

		// Follow the hint: start under a new name, then remove the old one.
		fresh := c.Add("s2-new")
		fresh.Start()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		time.Sleep(5 * time.Second)
		if _, err := apiv1.NewClusterClient(c.Dial("client", l)).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: wiped.Name}); err != nil {
			t.Fatal(err)
		}
		nodetest.AwaitConvergence(t, c, 3)
	})
}

func TestWipedDisk_AllServersFormNewCluster(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		cluster := c.Leader(nil).Node.Cluster()
		for _, s := range c.Servers {
			s.Kill()
			if err := os.RemoveAll(s.Dir); err != nil {
				t.Fatal(err)
			}
		}
		for _, s := range c.Servers {
			s.Start()
		}
		if got := c.Leader(nil).Node.Cluster(); got == cluster {
			t.Errorf("another cluster has the same id %s", got)
		}
	})
}

func TestRemovedServer_StopsAndCannotRejoin(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		out := c.Others(l)[0]
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if _, err := apiv1.NewClusterClient(c.Dial("client", l)).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: out.Name}); err != nil {
			t.Fatal(err)
		}
		refusal(t, out, raftnode.ErrRemoved, "under a new --name")
		out.Stop()
		out.Start()
		refusal(t, out, raftnode.ErrRemoved, "under a new --name")
		_, err := apiv1.NewClusterClient(c.Dial("client", l)).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: "nobody"})
		if r, _, _ := apiv1.ReasonOf(err); r != apiv1.ReasonInvalidArgument {
			t.Errorf("removal of nobody: %v", err)
		}
	})
}

// If a founder is removed before it has registered, the state has no incarnation for its name. It
// must still get ErrRemoved and not ErrOtherDisk, whether it learns of the removal from its own
// state or from a hello before it has a cluster.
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
		refusal(t, out, raftnode.ErrRemoved, "under a new --name")
		out.Stop()
		out.Dir = t.TempDir()
		out.Start()
		refusal(t, out, raftnode.ErrRemoved, "under a new --name")
	})
}

// A removal is interrupted after the server has left Raft's configuration, before its name is
// retired. The leader finishes the removal, and the server does not undo it, whether it is running
// or restarts later.
func TestRemoveServer_FinishesAfterInterruption(t *testing.T) {
	for name, tt := range map[string]struct{ joined, down bool }{"a founder": {}, "one that joined later": {joined: true}, "one that is down": {down: true}} {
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
					refusal(t, out, raftnode.ErrRemoved, "under a new --name")
					out.Stop()
				}
				out.Start()
				refusal(t, out, raftnode.ErrRemoved, "under a new --name")
				if s := l.Node.Group().Servers(); slices.ContainsFunc(s, func(x group.Server) bool { return x.Name == out.Name }) {
					t.Errorf("the group has it again: %v", s)
				}
			})
		})
	}
}

// If the cluster has no room for another name, the new server is not added to Raft's configuration
// either, and logs why.
func TestJoin_RejectedWhenNamesRunOut(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	var log bytes.Buffer
	logged := func(c *raftnode.Config) {
		if c.Name == "s2" {
			c.Logger = hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Warn})
		}
	}
	nodetest.WithCluster(t, 1, logged, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 1)
		g := c.Leader(nil).Node.Group()
		var gone [][]byte
		for i := range snapshot.ServersMax - g.View().ServerCount() {
			b, err := fsm.Encode(fsm.Command{Body: &fsm.RemoveServer{Name: fmt.Sprint("gone-", i)}})
			if err != nil {
				t.Fatal(err)
			}
			gone = append(gone, b)
		}
		if _, err := g.ProposeAll(t.Context(), gone); err != nil {
			t.Fatal(err)
		}
		out := c.Add("s2")
		out.Start()
		time.Sleep(50 * time.Second)
		if s := g.Servers(); len(s) != 1 {
			t.Errorf("the group has %v", s)
		}
		out.Stop()
		if n := strings.Count(log.String(), "1024 server names"); n != 1 {
			t.Errorf("it says so %d times in a minute:\n%.1000s", n, log.String())
		}
	})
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
			t.Errorf("removal of a server that is needed: %v", r)
		}
		time.Sleep(10 * time.Second)
		if !l.Node.Leads() {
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
			t.Error("it was removed")
		}
		time.Sleep(10 * time.Second)
		if got := c.Leader(nil); got != l || len(l.Node.Group().Servers()) != 3 {
			t.Errorf("%s leads, with %v", got.Name, l.Node.Group().Servers())
		}
		vanished.Isolate(false)
	})
}

func TestRemoveServer_Leader(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if _, err := apiv1.NewClusterClient(c.Dial("client", l)).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: l.Name}); err != nil {
			t.Fatal(err)
		}
		refusal(t, l, raftnode.ErrRemoved, "")
		l.Stop()
		c.Leader(l)
		nodetest.AwaitConvergence(t, c, 2)
	})
}

func TestDataDir_RejectsOtherCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := raftnodetest.NewCluster(t, 3, nil)
		defer a.Close()
		a.Leader(nil)
		b := raftnodetest.NewCluster(t, 1, nil)
		b.Leader(nil)
		dir := b.Servers[0].Dir
		b.Close()
		s := a.Add("s1") // the other cluster's server had this name
		a.Servers[0].Kill()
		s.Dir, s.Host = dir, "elsewhere"
		s.Start()
		refusal(t, s, raftnode.ErrForeignCluster, "--data-dir")
	})
}

// Deleting only the files of a data directory leaves the snapshot directories. A new server must
// not use them.
func TestDataDir_RejectsLeftoverSnapshots(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Leader(nil)
		if err := s.Node.Group().TakeSnapshot(); err != nil {
			t.Fatal(err)
		}
		s.Stop()
		files, _ := filepath.Glob(filepath.Join(s.Dir, "*.*"))
		for _, f := range append(files, filepath.Join(s.Dir, "LOCK")) {
			if err := os.Remove(f); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.TryStart(); !errors.Is(err, raftnode.ErrDataDir) || !strings.Contains(err.Error(), "there are snapshots, but no server.json") {
			t.Errorf("start: %v", err)
		}
	})
}

func TestDataDir_RejectsOtherName(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		c.Servers[0].Kill()
		s := c.Add("other")
		s.Dir = c.Servers[0].Dir
		if err := s.TryStart(); !errors.Is(err, raftnode.ErrDataDir) || !strings.Contains(err.Error(), "--name s1") {
			t.Errorf("start: %v", err)
		}
	})
}

func TestDataDir_RejectsSecondProcess(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Add("s1")
		s.Dir, s.Host = c.Servers[0].Dir, "elsewhere"
		if err := s.TryStart(); !errors.Is(err, raftnode.ErrDataDir) || !strings.Contains(err.Error(), "in use by process") {
			t.Errorf("start: %v", err)
		}
	})
}

// A copy of a server's data directory would vote a second time. So would the directory that is left
// behind when a server is moved.
func TestDataDir_RejectsCopyOfRunningServer(t *testing.T) {
	for _, moved := range []bool{false, true} {
		nodetest.WithCluster(t, 3, func(c *raftnode.Config) { c.Join = []string{"s1:7421", "s2:7421", "s3:7421"} }, func(t *testing.T, c *raftnodetest.Cluster) {
			first := c.Others(c.Leader(nil))[0]
			nodetest.AwaitConvergence(t, c, 3)
			second := c.Add(first.Name)
			second.Host, second.Dir = "elsewhere", filepath.Join(second.Dir, "copy")
			first.Stop() // to get a consistent copy
			if err := os.CopyFS(second.Dir, os.DirFS(first.Dir)); err != nil {
				t.Fatal(err)
			}
			if moved {
				first, second = second, first
			}
			first.Start()
			time.Sleep(10 * time.Second)
			second.Start()
			refusal(t, second, raftnode.ErrDataDir, "under a new --name")
			second.Stop()
			time.Sleep(10 * time.Second)
			select {
			case <-first.Node.Done():
				t.Errorf("moved %t: the first one ended as well: %v", moved, first.Node.Wait())
			default:
			}
			nodetest.AwaitConvergence(t, c, 3)
		})
	}
}

func TestDataDir_RejectsTruncatedLog(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		hurt := c.Others(l)[0]
		hurt.Kill()
		if err := os.Truncate(filepath.Join(hurt.Dir, "log.db"), 10_000); err != nil {
			t.Fatal(err)
		}
		hurt.Start()
		refusal(t, hurt, raftnode.ErrDataDir, "under a new --name")
	})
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
			refusal(t, a, raftnode.ErrForming, "its own --name")
		case <-b.Node.Done():
			refusal(t, b, raftnode.ErrForming, "its own --name")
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
				refusal(t, s, raftnode.ErrForming, "--expect")
				ended++
			default:
			}
		}
		// Either two formed the cluster and the third joined it, or all three fail.
		if ended != 0 && ended != 3 {
			t.Errorf("%d of 3 servers refuse", ended)
		}
	})
}

// A server that is closed while it opens its stores releases them, so the same process can open
// them again.
func TestClose_WhileOpeningReleasesStores(t *testing.T) {
	var opening atomic.Bool
	nodetest.WithCluster(t, 1, func(config *raftnode.Config) {
		config.Seams.Write = func(string) error {
			if opening.CompareAndSwap(false, true) {
				time.Sleep(time.Second)
			}
			return nil
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		for !opening.Load() {
			time.Sleep(time.Millisecond)
		}
		s := c.Servers[0]
		s.Stop()
		s.Start()
		c.Leader(nil)
	})
}

// brokenDisk makes one server's disk fail or stall.
type brokenDisk struct {
	mu     sync.Mutex
	server string // empty for none
	fail   error
	hang   chan struct{} // closed to end the stall
}

var errInput = errors.New("input/output error")

func (d *brokenDisk) change(config *raftnode.Config) {
	config.Seams.KeepProcess = false
	config.Seams.Write = func(what string) error {
		d.mu.Lock()
		fail, hang := d.fail, d.hang
		if d.server != config.Name || what == "write vote" { // hashicorp/raft panics if that write fails
			fail, hang = nil, nil
		}
		d.mu.Unlock()
		if hang != nil {
			<-hang
		}
		return fail
	}
}

func (d *brokenDisk) damage(server string, hangs bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.server = server; hangs {
		d.hang = make(chan struct{})
	} else {
		d.fail = errInput
	}
}

func (d *brokenDisk) mend() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hang != nil {
		close(d.hang)
	}
	d.server, d.fail, d.hang = "", nil, nil
}

// A disk that fails or stalls makes the server's process exit. The other servers continue, and the
// server can rejoin once the disk works again.
func TestDiskFailure_ExitsProcess(t *testing.T) {
	type end struct {
		code int
		at   time.Time
	}
	for _, tt := range []struct {
		name          string
		leads, hangs  bool
		after, within time.Duration
	}{
		{"a follower's fails", false, false, 0, 0},
		{"the leader's fails", true, false, 0, 0},
		{"a follower's hangs", false, true, 5 * time.Second, 5 * time.Second},
		{"the leader's hangs", true, true, 5 * time.Second, 5 * time.Second},
	} {
		d := &brokenDisk{}
		nodetest.WithCluster(t, 3, d.change, func(t *testing.T, c *raftnodetest.Cluster) {
			l := c.Leader(nil)
			nodetest.AwaitConvergence(t, c, 3)
			hurt := l
			if !tt.leads {
				hurt = c.Others(l)[0]
			}
			ends := make(chan end, 10)
			defer raftnode.SetExit(func(code int) {
				ends <- end{code, time.Now()}
				c.Network.Reset(hurt.Host) // as a process exit would
			})()
			defer d.mend()
			d.damage(hurt.Name, tt.hangs)
			begin := time.Now()
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			written := make(chan error, 1)
			go func() { _, err := l.Node.FreshView(ctx); written <- err }() // a read writes a log entry
			var e end
			select {
			case e = <-ends:
			case <-time.After(time.Minute):
				t.Fatalf("%s: the server is still running", tt.name)
			}
			if took := e.at.Sub(begin); e.code != 70 || took < tt.after || took > tt.within+time.Second {
				t.Errorf("%s: exit status %d after %v, want 70 after %v", tt.name, e.code, took, tt.after)
			}
			d.mend()
			hurt.Kill()
			if err := <-written; err != nil && !tt.leads {
				t.Errorf("%s: what the leader wrote meanwhile: %v", tt.name, err)
			}
			nodetest.Status(t, c, c.Leader(hurt))
			if len(ends) != 0 {
				t.Errorf("%s: the process was ended more than once", tt.name)
			}
			hurt.Start()
			nodetest.AwaitConvergence(t, c, 3)
		})
	}
}

// With KeepProcess, a server whose disk fails returns the error and a hint.
func TestDiskFailure_KeepProcessReturnsError(t *testing.T) {
	d := &brokenDisk{}
	keep := func(c *raftnode.Config) { d.change(c); c.Seams.KeepProcess = true }
	nodetest.WithCluster(t, 3, keep, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		defer d.mend()
		d.damage(l.Name, false)
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, _ = l.Node.FreshView(ctx) // a read writes a log entry
		refusal(t, l, raftnode.ErrDataDir, "check the disk of "+l.Dir)
		if err := l.Node.Wait(); !errors.Is(err, errInput) {
			t.Errorf("it ended for %v", err)
		}
		d.mend()
		l.Stop()
		nodetest.Status(t, c, c.Leader(l))
	})
}

func TestClose_TransfersLeadership(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		begin := time.Now()
		l.Stop()
		c.Leader(l)
		if took := time.Since(begin); took > 500*time.Millisecond {
			t.Errorf("another server leads %v after the leader was asked to stop", took)
		}
	})
}

// Dead machines never respond, and a closing leader has only two seconds to transfer leadership.
func TestClose_TransferSkipsDeadServers(t *testing.T) {
	nodetest.WithCluster(t, 5, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 5)
		l := c.Leader(nil)
		for _, s := range c.Others(l)[:2] {
			s.Isolate(true)
		}
		time.Sleep(20 * time.Second)
		if c.Leader(nil) != l {
			t.Fatal("it leads no more")
		}
		_, before := l.Node.Group().Leader()
		next := c.Others(l)[2]
		l.Stop()
		if name, term := next.Node.Group().Leader(); name == "" || name == l.Name || term == before {
			t.Errorf("%q leads in term %d, and %s did in term %d", name, term, l.Name, before)
		}
	})
}

// Soon after the leader is killed, a client of another server gets a write acknowledged.
func TestFailover_LANLatency(t *testing.T) {
	var took []time.Duration
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		for range longtest.Rounds(60, 15) {
			l := c.Leader(nil)
			nodetest.AwaitConvergence(t, c, 3)
			client := apiv1.NewPlacementsClient(c.Dial("client", c.Others(l)[0]))
			time.Sleep(777 * time.Millisecond)
			begin := time.Now()
			killed := make(chan struct{})
			go func() {
				l.Kill()
				close(killed)
			}()
			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
			// There are no members, so the state machine rejects the placement. Its entry is
			// committed like any other.
			_, err := client.Place(ctx, &apiv1.PlaceRequest{Kind: "cart", Key: "1"})
			cancel()
			if r, _, _ := apiv1.ReasonOf(err); r != apiv1.ReasonNoEligibleMember {
				t.Fatalf("place: %v", err)
			}
			took = append(took, time.Since(begin))
			<-killed
			l.Start()
		}
	})
	slices.Sort(took)
	p50, p90, most := took[(len(took)-1)/2], took[(len(took)-1)*9/10], took[len(took)-1]
	t.Logf("failover p50 %v, p90 %v, max %v", p50, p90, most)
	judged := p90
	if !longtest.Full() {
		judged = p50 // fifteen samples are too few for p90
	}
	if judged > 1500*time.Millisecond {
		t.Errorf("%v, want under 1.5s", judged)
	}
}

// refused reports whether an error guarantees that nothing changed.
func refused(err error) bool {
	return nodetest.Reason(err) != "" && nodetest.Reason(err) != apiv1.ReasonOutcomeUnknown
}

// If the deadline passes after a transfer has begun, the error must not claim that nothing changed.
func TestTransferLeadership_DeadlineIsUnknownOutcome(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		nodetest.DelayLinks(c, 40*time.Millisecond)
		unknown := 0
		for limit := 100 * time.Millisecond; limit < time.Second; limit += 20 * time.Millisecond {
			l := c.Leader(nil)
			ctx, cancel := context.WithTimeout(context.Background(), limit)
			_, err := apiv1.NewClusterClient(c.Dial("client", l)).TransferLeadership(ctx, &apiv1.TransferLeadershipRequest{})
			cancel()
			if nodetest.Reason(err) == apiv1.ReasonOutcomeUnknown {
				unknown++
			}
			time.Sleep(5 * time.Second)
			if next := c.Leader(nil); refused(err) && next != l {
				t.Errorf("within %v: %v, and %s leads after %s", limit, err, next.Name, l.Name)
			}
		}
		if unknown == 0 {
			t.Error("no deadline came during a transfer")
		}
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
			if left := len(l.Node.Group().Servers()); refused(err) && left < 3 {
				t.Errorf("within %v: %v, and %d servers are left", limit, err, left)
			}
		})
	}
	if unknown == 0 {
		t.Error("no deadline came during a removal")
	}
}

func TestConfig_ValidateReportsAllErrors(t *testing.T) {
	c := raftnode.Config{
		Name: "a b", RaftAddress: "nowhere", GRPCAddress: "10.1.2.3:1", Advertise: "h\xf6st", Join: []string{"x"}, Expect: 10, Timing: "slow",
		MemberTTL: time.Millisecond, ActivationTimeout: time.Millisecond, PlacementsMax: -1,
	}
	err := c.Validate()
	for _, want := range []string{"config: Name", "DataDir", "RaftAddress", "GRPCAddress", "--insecure", "Advertise", "Join", "Expect", "Timing", "MemberTTL", "ActivationTimeout", "PlacementsMax"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error does not speak of %s: %v", want, err)
		}
	}
	for host, ok := range map[string]bool{
		"s1.berth": true, "10.0.0.1": true, "::1": true, "fe80::1%eth0": true, "s1.berth:7421": false, "10.0.0.1:7421": false, "[::1]": false, "http://s1": false, "a b": false,
	} {
		if err := (raftnode.Config{Name: "s1", DataDir: "x", Advertise: host}).Validate(); (err == nil) != ok {
			t.Errorf("to advertise %q: %v", host, err)
		}
	}
	if err := (raftnode.Config{Name: "s1", DataDir: "x", Join: []string{"s1:7421", " s2:7421"}}).Validate(); err == nil || !strings.Contains(err.Error(), " s2") {
		t.Errorf("an address behind a comma and a space: %v", err)
	}
	good := raftnode.Config{Name: "s1", DataDir: "x"}
	if err := good.Validate(); err != nil {
		t.Errorf("defaults: %v", err)
	}
}

// A server that joined later loses its disk. The first peer that it finds does not know the old
// incarnation yet, because it applies its log only once there is a leader. The empty disk has lost
// the entries that it acknowledged, so its vote must not elect a leader.
func TestWipedDisk_DoesNotVoteBeforeDetection(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		for _, s := range c.Servers {
			if err := s.Node.Group().TakeSnapshot(); err != nil {
				t.Fatal(err)
			}
		}
		wiped := c.Add("s4")
		wiped.Start()
		nodetest.AwaitConvergence(t, c, 4)
		time.Sleep(5 * time.Second) // it has been promoted
		l := c.Leader(nil)
		behind, out := c.Others(l, wiped)[0], c.Others(l, wiped)[1]
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if _, err := apiv1.NewClusterClient(c.Dial("client", l)).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: out.Name}); err != nil {
			t.Fatal(err)
		}
		refusal(t, out, raftnode.ErrRemoved, "")
		out.Stop()
		nodetest.AwaitConvergence(t, c, 3)

		behind.Isolate(true)
		if r := propose(t, c, &fsm.Join{Member: placement.Member{ID: "m1", Address: "h:1", Kinds: []string{"cart"}}}); r.Verdict != placement.Done {
			t.Fatal(r.Verdict)
		}
		for _, s := range []*raftnodetest.Server{l, behind, wiped} {
			s.Kill()
		}
		if err := os.RemoveAll(wiped.Dir); err != nil {
			t.Fatal(err)
		}
		wiped.Start()
		behind.Start()
		time.Sleep(30 * time.Second)
		if behind.Node.Leads() {
			t.Errorf("%s leads by the vote of an empty disk", behind.Name)
		}
		l.Start()
		if c.Leader(nil).Node.Group().View().Roster.Find("m1") == nil {
			t.Error("an acknowledged Join is lost")
		}
		refusal(t, wiped, raftnode.ErrOtherDisk, "berth server remove s4")
	})
}

// The server that formed a cluster alone restarts with the same command line and an empty disk,
// while the others keep running. It has no Join addresses, but the others probe it.
func TestWipedDisk_FirstServerIsRejected(t *testing.T) {
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
		c.Expect, c.Join = 0, nil
		if c.Name != "s1" {
			c.Join = []string{"s1:7421"}
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		time.Sleep(5 * time.Second) // all servers are voters
		first := c.Servers[0]
		first.Kill()
		if err := os.RemoveAll(first.Dir); err != nil {
			t.Fatal(err)
		}
		first.Start()
		refusal(t, first, raftnode.ErrOtherDisk, "with --join")
	})
}

// A server forms its own cluster even at an address where another cluster had a server with a
// different name.
func TestBootstrap_AtOtherClustersOldAddress(t *testing.T) {
	nodetest.WithCluster(t, 1, func(c *raftnode.Config) {
		if c.Name == "x" {
			c.Expect, c.Join = 0, nil
		} else {
			c.Join = []string{"s1:7421", "x:7421"}
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		x := c.Add("x")
		x.Start()
		c.Leader(l)
		if x.Node.Cluster() == l.Node.Cluster() {
			t.Error("it joined a cluster that it was not told of")
		}
	})
}

// Only one server of a cluster is left. It joined later, has no quorum, and has restarted. It keeps
// probing the founder's address. A server with another name at that address ignores it, but the
// founder with an empty disk is rejected.
func TestBootstrap_ProbedByStrayServer(t *testing.T) {
	for _, name := range []string{"x", "s1"} {
		nodetest.WithCluster(t, 2, func(c *raftnode.Config) {
			if c.Join, c.Expect = nil, 1; c.Name == "s2" {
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
				refusal(t, x, raftnode.ErrOtherDisk, "with --join")
			} else if c.Leader(nil) != x {
				t.Error("the server that was left leads")
			}
		})
	}
}

// A server that only joins does not become a founder, even if it starts first.
func TestBootstrap_ExcludesJoinOnlyServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, 0, func(c *raftnode.Config) {
			if c.Expect = 2; c.Name == "late" {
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
			t.Errorf("the founders are %v", names)
		}
	})
}

// A waiting server logs the addresses that do not respond, for as long as they do not.
func TestDiscovery_LogsUnresponsiveAddresses(t *testing.T) {
	var log bytes.Buffer
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, 0, func(c *raftnode.Config) {
			c.Expect, c.Join = 0, []string{"s1:7421", "nobody:7421"}
			c.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
		})
		defer c.Close()
		c.Add("s1").Start()
		time.Sleep(11 * time.Second)
	})
	if !strings.Contains(log.String(), `silent=["nobody:7421: `) {
		t.Errorf("it said:\n%s", &log)
	}
}

// Another cluster probes its former server at an address that now belongs to a new cluster. A
// server joins only the cluster at its Join addresses.
func TestJoin_IgnoresUnlistedCluster(t *testing.T) {
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
		if c.Name == "x" || c.Name == "y" {
			c.Expect, c.Join = 2, []string{"x:7421", "y:7421"}
		} else {
			c.Expect, c.Join = 3, []string{"s1:7421", "s2:7421", "s3:7421", "x:7421", "y:7421"}
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		for _, s := range c.Servers[1:] { // so that there is always a recent probe
			s.Stop()
			time.Sleep(700 * time.Millisecond)
			s.Start()
		}
		other := c.Leader(nil).Node.Cluster()
		x, y := c.Add("x"), c.Add("y")
		c.Network.Cut("x", "y", true)
		c.Network.Cut("y", "x", true)
		x.Start()
		y.Start()
		time.Sleep(5 * time.Second)
		if got := x.Node.Cluster(); got != "" {
			t.Errorf("it joined %s, which is at none of its Join addresses", got)
		}
		c.Network.Cut("x", "y", false)
		c.Network.Cut("y", "x", false)
		time.Sleep(5 * time.Second)
		if !x.Node.Leads() && !y.Node.Leads() {
			t.Error("they form no cluster")
		}
		if x.Node.Cluster() != y.Node.Cluster() || x.Node.Cluster() == other {
			t.Errorf("clusters %s and %s; the other one is %s", x.Node.Cluster(), y.Node.Cluster(), other)
		}
	})
}

// A founder may first hear of its cluster from a server that has just joined and does not know the
// cluster's servers yet.
func TestBootstrap_LearnsClusterFromJoiner(t *testing.T) {
	for _, late := range []time.Duration{0, 60 * time.Millisecond, 120 * time.Millisecond, 240 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			c := raftnodetest.NewCluster(t, 0, func(c *raftnode.Config) {
				if c.Expect = 2; c.Name == "joins" {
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
					t.Errorf("%v late: the founders are %v, says %s", late, names, s.Name)
				}
			}
		})
	}
}
