package raftnode_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

const (
	lookupInSnapshot = "/v1/placements/file/0?level=STALE"
	lookupInLog      = "/v1/placements/file/100?level=STALE"
)

// withSnapshotAndLog runs f with servers that have one placement in a snapshot, and one only in their logs.
func withSnapshotAndLog(t *testing.T, f func(*testing.T, *raftnodetest.Cluster, *appendBlocker)) {
	const snapshotEntries = 64
	appends := &appendBlocker{}
	change := func(config *raftnode.Config) {
		appends.change(config)
		config.Seams.SnapshotEntries = snapshotEntries
	}
	nodetest.WithMember(t, 3, change, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		defer appends.release()
		for i := range snapshotEntries {
			nodetest.PlaceAll(t, client, nodetest.Files(i, i+1))
		}
		time.Sleep(30 * time.Second)
		nodetest.PlaceAll(t, client, nodetest.Files(100, 101))
		nodetest.AwaitConvergence(t, c, 3)
		f(t, c, appends)
	})
}

// A restarted follower never says that a settled identity is not placed, before or after it hears of the leader.
func TestStaleLookup_RefusedDuringReplay(t *testing.T) {
	withSnapshotAndLog(t, func(t *testing.T, c *raftnodetest.Cluster, appends *appendBlocker) {
		follower := c.Others(c.Leader(nil))[0]
		appends.hold(follower.Name)
		follower.Kill()
		follower.Start()
		w := nodetest.HTTP(t, c, follower)
		for range 30 {
			if got := w.Get(lookupInLog); got.Status != http.StatusServiceUnavailable {
				t.Fatalf("got status %d, want 503: %s", got.Status, got.Body)
			}
			time.Sleep(100 * time.Millisecond)
		}

		appends.release()
		nodetest.AwaitReady(t, c, follower)
		if got := w.Get(lookupInLog); got.Status != http.StatusOK {
			t.Errorf("after the replay: got status %d, want 200: %s", got.Status, got.Body)
		}
	})
}

// Without a leader, the replay never begins, and the snapshot is the best that a server has.
func TestStaleLookup_SnapshotWithoutLeader(t *testing.T) {
	withSnapshotAndLog(t, func(t *testing.T, c *raftnodetest.Cluster, _ *appendBlocker) {
		for _, s := range c.Servers {
			s.Kill()
		}
		c.Servers[0].Start()
		time.Sleep(3 * time.Second)
		if got := nodetest.HTTP(t, c, c.Servers[0]).Get(lookupInSnapshot); got.Status != http.StatusOK {
			t.Errorf("got status %d, want 200: %s", got.Status, got.Body)
		}
		c.Servers[1].Start()
		nodetest.AwaitReady(t, c, c.Servers[0])
	})
}
