package rafttransport_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/consensus/rafttransport"
)

// synced returns the index of the last entry on a server's disk.
func synced(n *grouptest.Node) uint64 {
	last, _ := n.Disk.LastIndex() // in memory
	return last
}

// settledLeader returns the leader of a cluster that has a member and has applied all its entries.
func settledLeader(c *grouptest.Cluster) *grouptest.Node {
	l := c.Leader(nil)
	l.MustPropose(grouptest.Join("m1"))
	c.Agree()
	return l
}

// startPlace proposes a placement, and leaves time for everything that no rule or disk blocks.
func startPlace(n *grouptest.Node) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := n.Propose(grouptest.Place("a"))
		result <- err
	}()
	time.Sleep(200 * time.Millisecond)
	return result
}

func dropAppends(c *grouptest.Cluster, to *grouptest.Node) {
	c.Rules.Add(&grouptest.Rule{To: to.Name, Kinds: []raftgroup.Message{rafttransport.Append}, Drop: true})
}

// checkDurable checks that no server has applied an entry that fewer than a majority of voters have synced.
func checkDurable(t *testing.T, voters ...*grouptest.Node) {
	t.Helper()
	for _, n := range voters {
		applied, copies := n.Group.View().Index, 0
		for _, v := range voters {
			if synced(v) >= applied {
				copies++
			}
		}
		if copies <= len(voters)/2 {
			t.Errorf("%s has applied entry %d, which %d of %d voters have synced", n.Name, applied, copies, len(voters))
		}
	}
}

func TestAsyncLog_CommitTakesOneSync(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		const sync = 40 * time.Millisecond
		l := settledLeader(c)
		for _, n := range c.Nodes {
			n.Disk.Slow(sync)
		}
		begin := time.Now()
		l.MustPropose(grouptest.Place("a"))
		if took := time.Since(begin); took/sync != 1 {
			t.Errorf("a commit took %v with syncs of %v, want one sync", took, sync)
		}
	})
}

func TestAsyncLog_CommitWaitsForLeader(t *testing.T) {
	for _, size := range []int{1, 2, 3, 5} {
		grouptest.Run(t, size, func(t *testing.T, c *grouptest.Cluster) {
			l := settledLeader(c)
			for _, n := range c.Others(l)[size/2:] { // the majority needs the leader
				dropAppends(c, n)
			}
			l.Disk.Stall(true)
			result := startPlace(l)
			checkDurable(t, c.Nodes...)
			l.Disk.Stall(false)
			if err := <-result; err != nil {
				t.Errorf("%d servers: after the sync: %v", size, err)
			}
		})
	}
}

// A failed sync leaves the same disk as a power loss: a follower has an entry that its leader lacks.
func TestAsyncLog_LeaderLosesEntry(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := settledLeader(c)
		ahead, behind := c.Others(l)[0], c.Others(l)[1]
		dropAppends(c, behind)
		l.Disk.Fail(1)
		if err := <-startPlace(l); err == nil || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("an entry whose sync has failed: got %v, want the loss of leadership", err)
		}
		if stopped, _ := l.Stops(); len(stopped) == 0 || synced(ahead) <= synced(l) {
			t.Fatalf("the leader stopped with %v at entry %d, and a follower has %d; want an error and a longer log", stopped, synced(l), synced(ahead))
		}
		checkDurable(t, c.Nodes...)
		// The other two write another entry at that index.
		ahead.Kill()
		l.Kill()
		c.Rules.Clear()
		l.Start()
		c.Leader(nil).MustPropose(grouptest.Place("b"))
		ahead.Start()
		if _, pending := c.Agree().Count(); pending != 1 {
			t.Errorf("got %d placements, want only the acknowledged one", pending)
		}
	})
}

func TestAsyncLog_DeposedLeaderSyncsFirst(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := settledLeader(c)
		next := c.Others(l)[0]
		l.Disk.Stall(true)
		result := startPlace(l)
		var unsynced raft.Log
		if err := next.Disk.GetLog(synced(l)+1, &unsynced); err != nil {
			t.Fatal(err)
		}
		// A successor sends the entry back. Raft finds it in its log, and writes nothing.
		time.AfterFunc(200*time.Millisecond, func() { l.Disk.Stall(false) })
		var resp raft.AppendEntriesResponse
		err := next.Group.Transport().NetworkTransport.AppendEntries(raft.ServerID(l.Name), raft.ServerAddress(l.Name), &raft.AppendEntriesRequest{
			RPCHeader: next.Header(), Term: unsynced.Term + 1, PrevLogEntry: unsynced.Index - 1, PrevLogTerm: unsynced.Term, Entries: []*raft.Log{&unsynced},
		}, &resp)
		if err != nil || !resp.Success || synced(l) < unsynced.Index {
			t.Errorf("the deposed leader responded %v, %v for entry %d, and has synced %d; want success after the sync", resp.Success, err, unsynced.Index, synced(l))
		}
		<-result
	})
}

// Raft commits with the leader's copy alone as soon as it has appended a configuration without other voters.
func TestAsyncLog_LastFollowerIsRemoved(t *testing.T) {
	grouptest.Run(t, 2, func(t *testing.T, c *grouptest.Cluster) {
		l := settledLeader(c)
		l.Disk.Slow(100 * time.Millisecond)
		before := synced(l)
		if err := l.Group.RemoveServer(t.Context(), c.Others(l)[0].Name); err != nil || synced(l) == before {
			t.Errorf("RemoveServer = %v after %d synced entries, want success after one", err, synced(l)-before)
		}
		l.MustPropose(grouptest.Place("a"))
		checkDurable(t, l)
	})
}

func TestAsyncLog_SnapshotDuringSync(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := settledLeader(c)
		dropAppends(c, c.Others(l)[0])
		durable := synced(l)
		l.Disk.Slow(300 * time.Millisecond)
		result := startPlace(l)
		if err := l.Group.TakeSnapshot(); err != nil {
			t.Fatal(err)
		}
		if got := l.Stores.Snapshots.Newest().Load(); got != durable {
			t.Errorf("the snapshot ends at entry %d, want the last synced one, %d", got, durable)
		}
		if err := <-result; err != nil {
			t.Fatal(err)
		}
		if _, reopen := l.Stops(); len(reopen) > 0 {
			t.Errorf("the compaction emptied the log: %v", reopen)
		}
		c.Rules.Clear()
		c.Agree()
	}, grouptest.WithConfig(func(c *raftgroup.Config) { c.TrailingLogs = 1 }))
}

func TestAsyncLog_FollowersSyncFirst(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := settledLeader(c)
		for _, n := range c.Others(l) {
			n.Disk.Slow(300 * time.Millisecond)
		}
		result := startPlace(l)
		checkDurable(t, c.Nodes...)
		<-result
	})
}

// Raft installs a configuration even if its write fails. It must then not commit with its own copies.
func TestAsyncLog_NoWriteFollowsUnsyncedOne(t *testing.T) {
	for _, fails := range []bool{false, true} {
		grouptest.Run(t, 2, func(t *testing.T, c *grouptest.Cluster) {
			l := settledLeader(c)
			before := l.Disk.Writes()
			if l.Disk.Stall(true); fails {
				l.Disk.Fail(1)
			}
			result := startPlace(l)
			removed := make(chan error, 1)
			go func() { removed <- l.Group.RemoveServer(t.Context(), c.Others(l)[0].Name) }()
			time.Sleep(100 * time.Millisecond)
			if writes := l.Disk.Writes() - before; writes != 1 {
				t.Errorf("fails=%v: got %d writes, want 1", fails, writes)
			}
			checkDurable(t, l)
			l.Disk.Stall(false)
			<-result
			if err := <-removed; (err != nil) != fails {
				t.Errorf("fails=%v: RemoveServer = %v", fails, err)
			}
		})
	}
}

func TestAsyncLog_ReadDuringCompaction(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := settledLeader(c)
		l.Disk.Slow(300 * time.Millisecond)
		result := startPlace(l)
		if err := l.Group.Transport().UncachedLog().GetLog(synced(l)+1, &raft.Log{}); err != nil {
			t.Errorf("read the entry in flight: %v", err)
		}
		<-result
	})
}

func TestAsyncLog_SharedStallKeepsLeader(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := settledLeader(c)
		tenure := l.Group.Tenure()
		for _, stall := range []time.Duration{700 * time.Millisecond, 1500 * time.Millisecond, 2500 * time.Millisecond} {
			for _, n := range c.Nodes {
				n.Disk.Stall(true)
				time.AfterFunc(stall, func() { n.Disk.Stall(false) })
			}
			_, err := l.Propose(grouptest.Place("a"))
			if time.Sleep(3 * time.Second); err != nil || l.Group.Tenure() != tenure {
				t.Fatalf("a stall of %v has ended the tenure; Propose = %v", stall, err)
			}
		}
	})
}
