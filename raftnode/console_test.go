package raftnode_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

func TestMetrics_KindPlacements(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		w := nodetest.HTTP(t, c, c.Leader(nil))
		defer nodetest.PlaceKinds(t, c, c.Network.Host("m1").Dial, 105)()
		values, _ := nodetest.Scrape(t, w)
		series, sum := 0, 0.0
		for name, v := range values {
			if strings.HasPrefix(name, "berth_kind_placements{") {
				series, sum = series+1, sum+v
			}
		}
		largest, rest := values[`berth_kind_placements{kind="k104"}`], values[`berth_kind_placements{kind="(other)"}`]
		if series != 101 || sum != 107 || largest != 3 || rest != 5 {
			t.Errorf("%d series with %v placements; the largest kind has %v, and the rest %v", series, sum, largest, rest)
		}
	})
}

func TestMetrics_OldestPending(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		w := nodetest.HTTP(t, c, c.Leader(nil))
		client, stop := nodetest.JoinWithKinds(t, c, c.Network.Host("m1").Dial, map[string]lookupclient.Kind{"file": {
			Activate: func(context.Context, *lookupclient.Activation) error { time.Sleep(3 * time.Second); return nil },
		}})
		defer stop()
		place := func(key string) { go func() { _, _, _ = client.Place(t.Context(), nodetest.File(key)) }() }
		expect := func(after time.Duration, want float64) {
			t.Helper()
			time.Sleep(after)
			values, _ := nodetest.Scrape(t, w)
			if got, ok := values["berth_oldest_pending_seconds"]; !ok || got < want-0.3 || got > want+0.3 {
				t.Errorf("the age is %v (%t), want %v", got, ok, want)
			}
		}
		expect(0, 0)
		place("first")
		expect(2*time.Second, 2)
		place("second")
		expect(500*time.Millisecond, 2.5)
		expect(time.Second, 1.5) // the first has settled
		expect(2*time.Second, 0)
	})
}
