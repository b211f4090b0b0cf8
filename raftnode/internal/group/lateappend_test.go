package group_test

import (
	"context"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/grouptest"
	"github.com/berth/berth/raftnode/internal/rafttransport"
)

// The log's first entries are in flight to a new server when it is partitioned, and arrive after it
// has installed a snapshot. Storing them would leave a gap in its log, and the next start would
// reject the data directory.
func TestAppend_LateArrivalLeavesNoGap(t *testing.T) {
	grouptest.Run(t, 4, func(t *testing.T, c *grouptest.Cluster) {
		l, late := c.Leader(nil), c.Nodes[3]
		for range 20 {
			l.MustPropose(grouptest.Join("m"))
		}
		hold := c.Rules.Add(&grouptest.Rule{From: l.Name, To: late.Name, Kinds: []group.Message{rafttransport.Append}, Answers: true})
		if err := l.Group.AddServer(context.Background(), late.Name); err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond) // it has reported an empty log
		c.Isolate(late, true)
		c.Rules.Remove(hold)
		for range 300 {
			l.MustPropose(grouptest.Join("m"))
		}
		for c.Rules.Snapshots.Load() == 0 { // the log is compacted
			time.Sleep(time.Millisecond)
		}
		time.Sleep(3300 * time.Millisecond) // TCP retransmits after 0.2, 0.6, 1.4, 3.0 and 6.2 s
		c.Isolate(late, false)
		c.Agree()
		time.Sleep(10 * time.Second)
		for range 3 {
			l.MustPropose(grouptest.Join("m"))
		}
		c.Agree()
		first, _ := late.Disk.FirstIndex()
		last, _ := late.Disk.LastIndex()
		for i := first; i <= last; i++ {
			var e raft.Log
			if late.Disk.GetLog(i, &e) != nil {
				t.Fatalf("the log spans %d to %d, but lacks entry %d", first, last, i)
			}
		}
	}, grouptest.WithConfig(func(c *group.Config) {
		c.SnapshotEntries, c.TrailingLogs = 100, 10
		c.Founders = c.Founders[:3]
		if c.Server == "s4" {
			c.Founders = nil
		}
	}))
}
