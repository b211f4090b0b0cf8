package raftnode_test

import (
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// A follower returns with a limit below what the cluster holds, and later with its old one.
func TestStateLimits_SmallestApplies(t *testing.T) {
	const large, small, placed = 1000, 5, 10
	limits := map[string]int{"s1": large, "s2": large, "s3": large}
	configure := func(c *raftnode.Config) { c.PlacementsMax, c.AlarmsMax = limits[c.Name], limits[c.Name] }
	nodetest.WithMember(t, 3, configure, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		before := nodetest.PlaceAll(t, client, nodetest.Files(0, placed))
		leader := c.Leader(nil)
		follower := c.Others(leader)[0]
		restartWith := func(limit int) {
			follower.Stop()
			limits[follower.Name] = limit
			follower.Start()
			time.Sleep(5 * time.Second)
		}
		wantLimit := func(want uint64) {
			t.Helper()
			if got := nodetest.Status(t, c, leader).PlacementsMax; got != want {
				t.Errorf("got the limit %d, want %d", got, want)
			}
		}

		restartWith(small)
		wantLimit(small)
		for _, w := range nodetest.Status(t, c, leader).Warnings {
			if w.Code == apiv1.Warning_SETTINGS_DIFFER {
				t.Errorf("got the warning %q, want the servers to agree", w.Message)
			}
		}
		for i, r := range nodetest.PlaceAll(t, client, nodetest.Files(0, placed)) {
			if r.Placement.Epoch != before[i].Placement.Epoch {
				t.Errorf("above the limit: got %+v, want %+v", r, before[i])
			}
		}
		_, err := apiv1.NewPlacementsClient(c.Dial("client", leader)).Place(t.Context(), &apiv1.PlaceRequest{Kind: "file", Key: "new"})
		if reason, _, _ := apiv1.ReasonOf(err); reason != apiv1.ReasonLimitReached {
			t.Errorf("a new placement: got %v, want LIMIT_REACHED", err)
		}

		// The state must still fit when the follower returns.
		follower.Stop()
		time.Sleep(time.Minute)
		wantLimit(small)

		follower.Start()
		restartWith(large)
		wantLimit(large)

		restartWith(small)
		nodetest.Must(apiv1.NewClusterClient(c.Dial("client", leader)).RemoveServer(t.Context(), &apiv1.RemoveServerRequest{Name: follower.Name}))
		time.Sleep(5 * time.Second)
		wantLimit(large)
	})
}
