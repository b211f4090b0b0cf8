package group_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/rafttransport"
)

// A follower that receives a snapshot under load must catch up if its link carries several times
// the write rate. So the entries after the snapshot must still exist when it has arrived. The
// leader's own snapshots are slow too: a hundred entries arrive during each.
func TestGroup_SnapshotTakesLongerThanUntilTheNextOne_FollowerCatchesUp(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const patience = 3 * time.Minute
	var b bottleneck
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		l.fill(100_000)
		victim := c.others(l)[0]
		c.isolate(victim, true)
		stop, done := make(chan struct{}), make(chan struct{})
		go func() { // a hundred entries a second
			defer close(done)
			for {
				select {
				case <-stop:
					return
				case <-time.After(10 * time.Millisecond):
					_, _ = l.group.CheckLeadership(context.Background(), 0)
				}
			}
		}()
		time.Sleep(15 * time.Second) // the log is compacted
		before := c.rules.snapshots.Load()
		b.narrow(hostOf(c.address[victim.name]), 128<<10)
		c.isolate(victim, false)
		begin := time.Now()
		for time.Since(begin) < patience && victim.group.View().Index+50 < l.group.View().Index {
			time.Sleep(100 * time.Millisecond)
		}
		took, sent := time.Since(begin), c.rules.snapshots.Load()-before
		b.narrow("", 1)
		t.Logf("after %v it is behind by %d entries; snapshots that were begun: %d", took, l.group.View().Index-victim.group.View().Index, sent)
		if took >= patience {
			t.Error("the follower does not catch up")
		} else if sent > 1 {
			t.Errorf("it took %d snapshots", sent)
		}
		close(stop)
		<-done
		c.agree()
	}, func(c *cluster) {
		c.net.Late = b.late
		c.before = func(what string) error {
			if what == "write snapshot" { // at least four writes per snapshot
				time.Sleep(250 * time.Millisecond)
			}
			return nil
		}
	}, withConfig(func(c *group.Config) {
		c.SnapshotEntries, c.TrailingLogs = 512, 32 // 1/128 of the defaults
	}))
}

// A follower dies after it was sent a snapshot. The log is retained for it for a while, but not
// forever.
func TestGroup_FollowerIsGoneBehindASnapshot_LogIsShortened(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader(nil)
		victim := c.others(l)[0]
		begins := func(seconds int) uint64 { // first log index after a snapshot every second
			for range 20 * seconds {
				_, _ = l.group.CheckLeadership(context.Background(), 0)
				time.Sleep(50 * time.Millisecond)
			}
			first, _ := l.disk.FirstIndex()
			return first
		}
		c.isolate(victim, true)
		begins(5)
		c.rules.add(&rule{to: victim.name, kinds: []group.Message{rafttransport.Snapshot}})
		c.isolate(victim, false)
		for c.rules.snapshots.Load() == 0 {
			time.Sleep(time.Millisecond)
		}
		sent := l.stores.Snapshots.Newest().Load()
		if first := begins(10); first != sent {
			t.Errorf("the log begins at %d, and the follower was sent a snapshot up to %d", first, sent)
		}
		if first := begins(10); first <= sent {
			t.Errorf("twenty snapshots later the log begins at %d", first)
		}
	}, withConfig(func(c *group.Config) { c.SnapshotBytes, c.TrailingLogs = 1, 10 }))
}

// The leader's newest snapshot is corrupted while it runs, and no further writes trigger a new one.
// A follower that needs a snapshot still gets one, because the state in memory is intact.
func TestGroup_LeadersSnapshotIsDamaged_FollowerCatchesUp(t *testing.T) {
	for _, name := range []string{"state.bin", "meta.json"} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *cluster) {
				l := c.leader(nil)
				victim := c.others(l)[0]
				victim.kill()
				for range 2 { // Raft skips a snapshot without metadata and falls back to the older one
					for range 100 {
						l.mustPropose(join("m"))
					}
					if err := l.group.TakeSnapshot(); err != nil {
						t.Fatal(err)
					}
				}
				files, err := filepath.Glob(filepath.Join(l.dir, "snapshots", "*", name))
				if err != nil || len(files) != 2 {
					t.Fatal(files, err)
				}
				if err := os.Truncate(files[1], 20); err != nil {
					t.Fatal(err)
				}
				victim.start()
				time.Sleep(5 * time.Second)
				if at, want := victim.group.View().Index, l.group.View().Index; at != want {
					t.Errorf("it is at %d of %d", at, want)
				}
				if n := c.rules.snapshots.Load(); n > 5 { // each stale connection may cost one attempt
					t.Errorf("%d snapshots were sent", n)
				}
			}, withConfig(func(c *group.Config) { c.TrailingLogs = 1 }))
		})
	}
}
