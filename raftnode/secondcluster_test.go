package raftnode_test

import (
	"context"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// Two servers formed the cluster, and three joined later. Both founders lose their disks at the
// same time, which five servers tolerate. They restart with their usual command lines, whose --join
// names only the two, while the others keep running.
func TestWipedDisk_BootstrapServersFormNoNewCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, after := range []time.Duration{0, 300 * time.Millisecond, 700 * time.Millisecond, 1100 * time.Millisecond, 1500 * time.Millisecond} {
		nodetest.WithCluster(t, 5, func(c *raftnode.Config) {
			c.Join = []string{"s1:7421", "s2:7421"}
			if c.Expect = 0; c.Name == "s1" || c.Name == "s2" {
				c.Expect = 2
			}
		}, func(t *testing.T, c *raftnodetest.Cluster) {
			nodetest.AwaitConvergence(t, c, 5)
			time.Sleep(5 * time.Second) // all servers are voters
			cluster := c.Leader(nil).Node.Cluster()
			founders := c.Servers[:2]
			for _, s := range founders {
				s.Kill()
				if err := os.RemoveAll(s.Dir); err != nil {
					t.Fatal(err)
				}
			}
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
						t.Errorf("%v: %s is in cluster %q, leader %v; the others are in %s", after, s.Name, got, s.Node.Leads(), cluster)
					}
				}
			}
		})
	}
}

// The same with three servers, two of which are founders. The quorum is lost, and the third server
// has the only copy of the state. It must not be told to discard that for an empty cluster.
func TestWipedDisk_LastCopyKeepsRunning(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, after := range []time.Duration{0, 500 * time.Millisecond, 1000 * time.Millisecond, 1500 * time.Millisecond} {
		nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
			c.Join = []string{"s1:7421", "s2:7421"}
			if c.Expect = 2; c.Name == "s3" {
				c.Expect = 0
			}
		}, func(t *testing.T, c *raftnodetest.Cluster) {
			nodetest.AwaitConvergence(t, c, 3)
			time.Sleep(5 * time.Second) // all servers are voters
			for _, s := range c.Servers[:2] {
				s.Kill()
				if err := os.RemoveAll(s.Dir); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(10*time.Second + after)
			for _, s := range c.Servers[:2] {
				s.Start()
			}
			time.Sleep(30 * time.Second)
			select {
			case <-c.Servers[2].Node.Done():
				t.Errorf("the third server has ended: %v", c.Servers[2].Node.Wait())
			default:
			}
			for _, s := range c.Servers[:2] {
				if s.Node.Cluster() != "" {
					t.Errorf("%s is of an empty cluster, leads %v", s.Name, s.Node.Leads())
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
			if c.Join, c.Expect = nil, 1; c.Name != "s1" {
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
				refusal(t, first, raftnode.ErrOtherDisk, "berth server remove s1")
				first.Stop()
				ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
				defer cancel()
				if _, err := apiv1.NewClusterClient(c.Dial("client", c.Leader(nil))).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: first.Name}); err != nil {
					t.Fatal(err)
				}
				first.Start() // unchanged: the other cluster no longer probes it
			}
			// With two servers, the other one has the last copy but is not a leader, so nothing
			// shows which cluster is right.
			time.Sleep(time.Minute)
			for _, s := range c.Servers {
				select {
				case <-s.Node.Done():
					t.Errorf("of %d servers %s has ended: %v", servers, s.Name, s.Node.Wait())
				default:
				}
			}
		})
	}
}

// A cluster is restored on its first server while the old servers still run and have a leader. A
// restore is deliberate, so the restored server keeps running.
func TestRestore_WhileOldClusterRuns(t *testing.T) {
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
		if c.Join, c.Expect = nil, 1; c.Name != "s1" {
			c.Join, c.Expect = []string{"s1:7421"}, 0
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		nodetest.AwaitConvergence(t, c, 3)
		time.Sleep(5 * time.Second) // all servers are voters
		v := c.Save()
		first := c.Servers[0]
		first.Kill()
		first.Dir = t.TempDir()
		if _, err := raftnode.Restore(raftnode.RestoreConfig{Name: first.Name, DataDir: first.Dir, View: v}); err != nil {
			t.Fatal(err)
		}
		first.Start()
		time.Sleep(time.Minute)
		if c.Leader(first); !first.Node.Leads() {
			t.Error("the restored cluster has no leader")
		}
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
		if c.Leader(x); !x.Node.Leads() {
			t.Error("the new cluster has no leader")
		}
	})
}
