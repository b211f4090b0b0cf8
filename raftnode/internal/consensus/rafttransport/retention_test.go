package rafttransport_test

import (
	"context"
	"testing"
	"time"

	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/consensus/rafttransport"
)

// A follower that receives a snapshot under load must catch up if its link carries several times
// the write rate. So the entries after the snapshot must still exist when it has arrived. The
// leader's own snapshots are slow too: a hundred entries arrive during each.
func TestSnapshot_CatchUpUnderLoad(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const timeout = 3 * time.Minute
	var b bottleneck
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.Fill(100_000)
		victim := c.Others(l)[0]
		c.Isolate(victim, true)
		stop, done := make(chan struct{}), make(chan struct{})
		go func() { // a hundred entries a second
			defer close(done)
			for {
				select {
				case <-stop:
					return
				case <-time.After(10 * time.Millisecond):
					_, _ = l.Group.CheckLeadership(context.Background(), 0)
				}
			}
		}()
		time.Sleep(15 * time.Second) // the log is compacted
		before := c.Rules.Snapshots.Load()
		b.narrow(grouptest.HostOf(c.Address[victim.Name]), 128<<10)
		c.Isolate(victim, false)
		begin := time.Now()
		for time.Since(begin) < timeout && victim.Group.View().Index+50 < l.Group.View().Index {
			time.Sleep(100 * time.Millisecond)
		}
		took, sent := time.Since(begin), c.Rules.Snapshots.Load()-before
		b.narrow("", 1)
		t.Logf("after %v the follower lags by %d entries; %d snapshots were sent", took, l.Group.View().Index-victim.Group.View().Index, sent)
		if took >= timeout {
			t.Error("the follower did not catch up within 3 min")
		} else if sent > 1 {
			t.Errorf("catching up took %d snapshots, want 1", sent)
		}
		close(stop)
		<-done
		c.Agree()
	}, func(c *grouptest.Cluster) {
		c.Net.Late = b.late
		c.Before = func(what string) error {
			if what == "write snapshot" { // at least four writes per snapshot
				time.Sleep(250 * time.Millisecond)
			}
			return nil
		}
	}, grouptest.WithConfig(func(c *raftgroup.Config) {
		c.SnapshotEntries, c.TrailingLogs = 512, 32 // 1/128 of the defaults
	}))
}

// A follower dies after it was sent a snapshot. The log is retained for it for a while, but not
// forever.
func TestSnapshot_LogRetentionExpires(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		victim := c.Others(l)[0]
		begins := func(seconds int) uint64 { // first log index after a snapshot every second
			for range 20 * seconds {
				_, _ = l.Group.CheckLeadership(context.Background(), 0)
				time.Sleep(50 * time.Millisecond)
			}
			first, _ := l.Disk.FirstIndex()
			return first
		}
		c.Isolate(victim, true)
		begins(5)
		time.Sleep(2 * time.Second) // for the last snapshot, so that the newest is the one that is sent
		c.Rules.Add(&grouptest.Rule{To: victim.Name, Kinds: []raftgroup.Message{rafttransport.Snapshot}})
		c.Isolate(victim, false)
		for c.Rules.Snapshots.Load() == 0 {
			time.Sleep(time.Millisecond)
		}
		sent := l.Stores.Snapshots.Newest().Load()
		if first := begins(10); first != sent {
			t.Errorf("the log starts at %d, want it retained from the sent snapshot at %d", first, sent)
		}
		if first := begins(10); first <= sent {
			t.Errorf("twenty snapshots later the log starts at %d, want after %d", first, sent)
		}
	}, grouptest.WithConfig(func(c *raftgroup.Config) { c.SnapshotBytes, c.TrailingLogs = 1, 10 }))
}
