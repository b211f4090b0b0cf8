package raftnode_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

func TestWipedDisk_IsRejected(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		time.Sleep(2 * time.Second) // all servers have registered
		wiped := c.Others(l)[0]
		wipe(t, wiped)
		wiped.Start()
		wantRefusal(t, wiped, raftnode.ErrOtherDisk, "berth server remove "+wiped.Name)
		wiped.Stop()

		// The other order works too: start under a new name, then remove the old one.
		fresh := c.Add("s2-new")
		fresh.Start()
		time.Sleep(5 * time.Second)
		removeServer(t, c, l, wiped.Name)
		nodetest.AwaitConvergence(t, c, 3)
	})
}

func TestWipedDisk_AllServersFormNewCluster(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		cluster := c.Leader(nil).Node.Cluster()
		wipe(t, c.Servers...)
		for _, s := range c.Servers {
			s.Start()
		}
		if got := c.Leader(nil).Node.Cluster(); got == cluster {
			t.Errorf("the new cluster has the old ID %s", got)
		}
	})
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
		removeServer(t, c, l, out.Name)
		wantRefusal(t, out, raftnode.ErrRemoved, "")
		out.Stop()
		nodetest.AwaitConvergence(t, c, 3)

		behind.Isolate(true)
		if r := propose(t, c, &fsm.Join{Member: placement.Member{ID: "m1", Address: "h:1", Kinds: []string{"cart"}}}); r.Verdict != placement.Done {
			t.Fatalf("Join: got %v, want Done", r.Verdict)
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
		if behind.Node.IsLeader() {
			t.Errorf("%s leads by the vote of an empty disk", behind.Name)
		}
		l.Start()
		if c.Leader(nil).Node.Group().View().Roster.Find("m1") == nil {
			t.Error("an acknowledged Join is lost")
		}
		wantRefusal(t, wiped, raftnode.ErrOtherDisk, "berth server remove s4")
	})
}

// The server that formed a cluster alone restarts with the same command line and an empty disk,
// while the others keep running. It has no Join addresses, but the others probe it.
func TestWipedDisk_FirstServerIsRejected(t *testing.T) {
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
		c.Expect, c.Join = 1, nil
		if c.Name != "s1" {
			c.Expect, c.Join = 0, []string{"s1:7421"}
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		time.Sleep(5 * time.Second) // all servers are voters
		first := c.Servers[0]
		wipe(t, first)
		first.Start()
		wantRefusal(t, first, raftnode.ErrOtherDisk, "with --join")
	})
}

// Without Join and Expect, a server that other machines can reach starts only if it has data. It
// could otherwise form a second cluster while its peers are down.
func TestWipedDisk_NeedsJoinOrExpect(t *testing.T) {
	expect := 1
	nodetest.WithCluster(t, 1, func(c *raftnode.Config) { c.Expect, c.Join = expect, nil }, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Leader(nil)
		s.Stop()
		expect = 0
		if err := s.Config().Check(); err != nil {
			t.Errorf("check with data: got %v, want no error", err)
		}
		s.Start()
		c.Leader(nil)

		wipe(t, s)
		for what, err := range map[string]error{"start": s.TryStart(), "check": s.Config().Check()} {
			if text := fmt.Sprint(err); !strings.Contains(text, "--join") || !strings.Contains(text, "--expect 1") {
				t.Errorf("%s without data: got %v, want a refusal that names --join and --expect 1", what, err)
			}
		}
	})
}

// Two servers formed the cluster, and three joined later. Both bootstrap servers lose their disks
// at the same time, which five servers tolerate. They restart with their usual command lines, whose
// --join names only the two, while the others keep running.
func TestWipedDisk_BootstrapServersFormNoNewCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, after := range []time.Duration{0, 300 * time.Millisecond, 700 * time.Millisecond, 1100 * time.Millisecond, 1500 * time.Millisecond} {
		nodetest.WithCluster(t, 5, func(c *raftnode.Config) {
			c.Join = []string{"s1:7421", "s2:7421"}
			c.Expect = 0
			if c.Name == "s1" || c.Name == "s2" {
				c.Expect = 2
			}
		}, func(t *testing.T, c *raftnodetest.Cluster) {
			nodetest.AwaitConvergence(t, c, 5)
			time.Sleep(5 * time.Second) // all servers are voters
			cluster := c.Leader(nil).Node.Cluster()
			founders := c.Servers[:2]
			wipe(t, founders...)
			c.Leader(nil)
			time.Sleep(10*time.Second + after)
			for _, s := range founders {
				s.Start()
			}
			time.Sleep(30 * time.Second)
			for _, s := range founders {
				select {
				case <-s.Node.Done():
					t.Logf("%v: %s ended: %v", after, s.Name, s.Node.Wait())
				default:
					if got := s.Node.Cluster(); got != cluster {
						t.Errorf("%v: %s is in cluster %q (leader: %v), want %s", after, s.Name, got, s.Node.IsLeader(), cluster)
					}
				}
			}
		})
	}
}

// The same with three servers, two of which are bootstrap servers. The quorum is lost, and the
// third server has the only copy of the state. It must not be told to discard that for an empty
// cluster.
func TestWipedDisk_LastCopyKeepsRunning(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, after := range []time.Duration{0, 500 * time.Millisecond, 1000 * time.Millisecond, 1500 * time.Millisecond} {
		nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
			c.Join = []string{"s1:7421", "s2:7421"}
			c.Expect = 2
			if c.Name == "s3" {
				c.Expect = 0
			}
		}, func(t *testing.T, c *raftnodetest.Cluster) {
			nodetest.AwaitConvergence(t, c, 3)
			time.Sleep(5 * time.Second) // all servers are voters
			wipe(t, c.Servers[:2]...)
			time.Sleep(10*time.Second + after)
			for _, s := range c.Servers[:2] {
				s.Start()
			}
			time.Sleep(30 * time.Second)
			wantRunning(t, c.Servers[2])
			for _, s := range c.Servers[:2] {
				if s.Node.Cluster() != "" {
					t.Errorf("%s has formed an empty cluster (leader: %v)", s.Name, s.Node.IsLeader())
				}
			}
		})
	}
}

// The first server formed the cluster alone and has no --join. All servers lose power, and the
// first one also loses its disk. It restarts before the others, so no peer probes it, and it forms
// a second cluster at an address that clients know.
func TestWipedDisk_FirstServerStartsFirst(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, servers := range []int{2, 3} {
		nodetest.WithCluster(t, servers, func(c *raftnode.Config) {
			c.Join, c.Expect = nil, 1
			if c.Name != "s1" {
				c.Join, c.Expect = []string{"s1:7421"}, 0
			}
		}, func(t *testing.T, c *raftnodetest.Cluster) {
			nodetest.AwaitConvergence(t, c, servers)
			time.Sleep(5 * time.Second) // all servers are voters
			for _, s := range c.Servers {
				s.Kill()
			}
			first := c.Servers[0]
			if err := os.RemoveAll(first.Dir); err != nil {
				t.Fatal(err)
			}
			first.Start()
			c.Leader(nil)
			for _, s := range c.Servers[1:] {
				s.Start()
			}
			if servers == 3 {
				wantRefusal(t, first, raftnode.ErrOtherDisk, "berth server remove s1")
				first.Stop()
				removeServer(t, c, c.Leader(nil), first.Name)
				first.Start() // unchanged: the other cluster no longer probes it
			}
			// With two servers, the other one has the last copy but is not a leader, so nothing
			// shows which cluster is right.
			time.Sleep(time.Minute)
			for _, s := range c.Servers {
				wantRunning(t, s)
			}
		})
	}
}
