package raftgroup_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/snapshot"
)

func TestSnapshot_SentAfterCompaction(t *testing.T) {
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		l.MustPropose(grouptest.Join("m1"))
		behind := c.Others(l)[0]
		c.Isolate(behind, true)
		for i := range 300 {
			l.MustPropose(grouptest.Place(fmt.Sprint(i)))
		}
		time.Sleep(5 * time.Second)
		if first, _ := l.Disk.FirstIndex(); first < 200 {
			t.Fatalf("the log starts at %d, want it compacted to at least 200", first)
		}
		c.Isolate(behind, false)
		v := c.Agree()
		if _, pending := v.Count(); pending != 300 {
			t.Errorf("%d placements, want 300", pending)
		}
		behind.Kill()
		behind.Start()
		c.Agree()
	}, grouptest.WithConfig(func(c *raftgroup.Config) { c.SnapshotEntries, c.TrailingLogs = 100, 10 }))
}

// A server of an older version receives a snapshot that it cannot restore. Until it stops, it
// accepts no later entries.
func TestSnapshot_UnrestorableBlocksAppends(t *testing.T) {
	const later = fsm.FeatureLevel + 1
	var old string
	grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		victim := c.Others(l)[0]
		c.Isolate(victim, true)
		old = victim.Name
		l.MustPropose(&fsm.RegisterServer{Server: snapshot.Server{Name: l.Name, Incarnation: l.Name, FeatureLevel: later}})
		if r := l.MustPropose(&fsm.SetFeatureLevel{Level: later}); r.Verdict != placement.Done {
			t.Fatalf("SetFeatureLevel: got %v, want Done", r.Verdict)
		}
		victim.Kill()
		victim.Start()
		for range 300 {
			l.MustPropose(grouptest.Join("m"))
		}
		time.Sleep(2500 * time.Millisecond) // snapshots are written and logs compacted
		c.Isolate(victim, false)
		for range 100 {
			l.MustPropose(grouptest.Join("m"))
			time.Sleep(10 * time.Millisecond)
		}
		if stopped, _ := victim.Stops(); len(stopped) == 0 || !errors.Is(stopped[0], fsm.ErrFeatureLevel) {
			t.Errorf("stopped by %v, want ErrFeatureLevel", stopped)
		}
		first, _ := l.Disk.FirstIndex() // it may have received the next entry before the compaction
		if last, _ := victim.Disk.LastIndex(); last >= first {
			t.Errorf("the follower's log ends at %d, want before the leader's first index %d", last, first)
		}
	}, grouptest.WithConfig(func(c *raftgroup.Config) {
		c.SnapshotEntries, c.TrailingLogs = 100, 10
		c.FeatureLevel = later
		if c.Server == old {
			c.FeatureLevel = fsm.FeatureLevel
		}
	}))
}

// The leader's newest snapshot is corrupted while it runs, and no further writes trigger a new one.
// A follower that needs a snapshot still gets one, because the state in memory is intact.
func TestSnapshot_ReplacedIfCorrupt(t *testing.T) {
	for _, name := range []string{"state.bin", "meta.json"} {
		t.Run(name, func(t *testing.T) {
			grouptest.Run(t, 3, func(t *testing.T, c *grouptest.Cluster) {
				l := c.Leader(nil)
				victim := c.Others(l)[0]
				victim.Kill()
				for range 2 { // Raft skips a snapshot without metadata and falls back to the older one
					for range 100 {
						l.MustPropose(grouptest.Join("m"))
					}
					if err := l.Group.TakeSnapshot(); err != nil {
						t.Fatal(err)
					}
				}
				files, err := filepath.Glob(filepath.Join(l.Dir, "snapshots", "*", name))
				if err != nil || len(files) != 2 {
					t.Fatalf("got files %v, %v; want 2", files, err)
				}
				if err := os.Truncate(files[1], 20); err != nil {
					t.Fatal(err)
				}
				victim.Start()
				time.Sleep(5 * time.Second)
				if at, want := victim.Group.View().Index, l.Group.View().Index; at != want {
					t.Errorf("the follower is at index %d, want %d", at, want)
				}
				if n := c.Rules.Snapshots.Load(); n > 5 { // each stale connection may cost one attempt
					t.Errorf("%d snapshots were sent, want at most 5", n)
				}
			}, grouptest.WithConfig(func(c *raftgroup.Config) { c.TrailingLogs = 1 }))
		})
	}
}

// A graceful stop spares the next start a long replay, and takes no snapshot for a short one.
func TestSnapshot_TakenAtClose(t *testing.T) {
	grouptest.Run(t, 1, func(t *testing.T, c *grouptest.Cluster) {
		l := c.Leader(nil)
		join := grouptest.Encode(t, grouptest.Join("m"))
		for _, tt := range []struct {
			commands, snapshots int
		}{{1000, 0}, {70_000, 1}, {1000, 1}} {
			for range tt.commands / 1000 {
				if _, err := l.Group.ProposeAll(t.Context(), slices.Repeat([][]byte{join}, 1000)); err != nil {
					t.Fatal(err)
				}
			}
			index := l.Group.View().Index
			l.Close()
			files, err := filepath.Glob(filepath.Join(l.Dir, "snapshots", "*", "state.bin"))
			if err != nil || len(files) != tt.snapshots {
				t.Fatalf("after %d commands: got the snapshots %v, %v; want %d", tt.commands, files, err, tt.snapshots)
			}
			l.Start()
			c.Await(c.Leader(nil), index)
		}
	})
}
