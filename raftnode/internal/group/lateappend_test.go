package group_test

import (
	"context"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/rafttransport"
)

// The log's first entries are in flight to a new server when it is partitioned, and arrive after it
// has installed a snapshot. Storing them would leave a gap in its log, and the next start would
// reject the data directory.
func TestGroup_EntriesThatWereGivenUp_ComeBehindASnapshot_LeaveNoGap(t *testing.T) {
	bubble(t, 4, func(t *testing.T, c *cluster) {
		l, late := c.leader(nil), c.nodes[3]
		for range 20 {
			l.mustPropose(join("m"))
		}
		hold := c.rules.add(&rule{from: l.name, to: late.name, kinds: []group.Message{rafttransport.Append}, answers: true})
		if err := l.group.AddServer(context.Background(), late.name); err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond) // it has reported an empty log
		c.isolate(late, true)
		c.rules.remove(hold)
		for range 300 {
			l.mustPropose(join("m"))
		}
		for c.rules.snapshots.Load() == 0 { // the log is compacted
			time.Sleep(time.Millisecond)
		}
		time.Sleep(3300 * time.Millisecond) // TCP retransmits after 0.2, 0.6, 1.4, 3.0 and 6.2 s
		c.isolate(late, false)
		c.agree()
		time.Sleep(10 * time.Second)
		for range 3 {
			l.mustPropose(join("m"))
		}
		c.agree()
		first, _ := late.disk.FirstIndex()
		last, _ := late.disk.LastIndex()
		for i := first; i <= last; i++ {
			var e raft.Log
			if late.disk.GetLog(i, &e) != nil {
				t.Fatalf("its log has entries %d to %d, and %d is missing", first, last, i)
			}
		}
	}, withConfig(func(c *group.Config) {
		c.SnapshotEntries, c.TrailingLogs = 100, 10
		if c.BootstrapServers = c.BootstrapServers[:3]; c.Server == "s4" {
			c.BootstrapServers = nil
		}
	}))
}
