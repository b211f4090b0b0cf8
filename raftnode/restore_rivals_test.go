package raftnode_test

import (
	"testing"
	"time"

	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// restoreOn stops all servers of a cluster, and gives some of them a restored data directory.
func restoreOn(t *testing.T, c *raftnodetest.Cluster, servers ...*raftnodetest.Server) {
	nodetest.AwaitConvergence(t, c, len(c.Servers))
	v := c.Save()
	for _, s := range c.Servers {
		s.Stop()
	}
	for _, s := range servers {
		s.Dir = t.TempDir()
		nodetest.Must(raftnode.Restore(raftnode.RestoreConfig{Name: s.Name, DataDir: s.Dir, View: v, Now: raftnode.ClockStart()}))
	}
}

// leaders returns the names of the servers that lead a cluster.
func leaders(c *raftnodetest.Cluster) (names string) {
	for _, s := range c.Others() {
		if s.Node.IsLeader() {
			names += s.Name
		}
	}
	return names
}

// The search for other clusters runs during the wait for the old leases.
func TestRestore_SearchTakesNoExtraTime(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		first := c.Servers[0]
		restoreOn(t, c, first)
		first.Start()
		time.Sleep(lease.Stretch(raftnode.MemberTTLDefault) + time.Millisecond)
		if first.Node.Group() == nil {
			t.Error("Raft has not started when the old leases have expired")
		}
	})
}

// The servers cannot see each other when they start. When they do, only the first one continues.
func TestRestore_OnAllDuringPartition(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		restoreOn(t, c, c.Servers...)
		for _, i := range []int{1, 0, 2} {
			c.Servers[i].Isolate(true)
			c.Servers[i].Start()
			time.Sleep(10 * time.Second)
		}
		for _, s := range c.Servers {
			s.Isolate(false)
		}
		wantRefusal(t, c.Servers[0], raftnode.ErrForeignCluster, "empty --data-dir")
		wantRefusal(t, c.Servers[2], raftnode.ErrForeignCluster, "empty --data-dir")
		if got := leaders(c); got != "s2" {
			t.Errorf("got the leaders %q, want s2", got)
		}
	})
}

// The old servers start after the restored one has begun to serve. They are a majority, so it stops.
func TestRestore_OldClusterReturns(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		first := c.Servers[0]
		restoreOn(t, c, first)
		first.Start()
		c.Leader(nil)
		c.Servers[1].Start()
		c.Servers[2].Start()
		wantRefusal(t, first, raftnode.ErrForeignCluster, "after a restore")
	})
}

// An empty server that has only taken the cluster's ID does not end the wait for a rival. An empty server
// at the rival's address does, and the old leases count from then.
func TestRestore_WaitsUntilRivalIsReplaced(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		first, empty, old := c.Servers[0], c.Servers[1], c.Servers[2]
		restoreOn(t, c, first)
		empty.Dir = t.TempDir()
		first.Start()
		empty.Start()
		time.Sleep(time.Second)
		old.Start()
		time.Sleep(time.Minute)
		if got := leaders(c); got != "" {
			t.Fatalf("got the leaders %q beside an old server, want none", got)
		}
		old.Stop()
		old.Dir = t.TempDir()
		old.Start()
		begin := time.Now()
		c.Leader(nil)
		if took := time.Since(begin); took < raftnode.MemberTTLDefault {
			t.Errorf("a leader %v after the old server was replaced, want at least one lease", took)
		}
		nodetest.AwaitConvergence(t, c, 3)
	})
}

// One server returns with a second restore of the same file. The cluster continues, and the server
// never serves.
func TestRestore_StrayStopsNoCluster(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		v := c.Save()
		c.Restore(v)
		nodetest.AwaitConvergence(t, c, 3)
		time.Sleep(5 * time.Second) // all servers are voters
		stray := c.Servers[2]
		stray.Stop()
		stray.Dir = t.TempDir()
		nodetest.Must(raftnode.Restore(raftnode.RestoreConfig{Name: stray.Name, DataDir: stray.Dir, View: v, Now: raftnode.ClockStart()}))
		stray.Start()
		wantRefusal(t, stray, raftnode.ErrForeignCluster, "empty --data-dir")
		if stray.Node.Group() != nil {
			t.Error("the stray server has started Raft")
		}
		for _, s := range c.Servers[:2] {
			if err := s.Node.Ready(t.Context()); err != nil {
				t.Errorf("%s is not ready: %v", s.Name, err)
			}
		}
	})
}
