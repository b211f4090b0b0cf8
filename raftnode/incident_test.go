package raftnode_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

func TestHistory_StopsNameReasonsAndOutlastMemory(t *testing.T) {
	nodetest.WithCluster(t, 1, func(c *raftnode.Config) { c.HistoryMiB = 1 }, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Leader(nil)
		w := nodetest.HTTP(t, c, s)
		_, stop := nodetest.JoinWithKinds(t, c, c.Network.Host("m1").Dial, map[string]lookupclient.Kind{"cart": {}})
		for _, step := range [][2]string{
			{"placements/cart/a:place", "{}"}, {"placements/cart/a:remove", "{}"},
			{"placements/cart/a:place", "{}"}, {"members/m1:drain", "{}"},
		} {
			w.Do("POST", "/v1/"+step[0], step[1]).OK()
			time.Sleep(2 * time.Second)
		}
		stop()
		time.Sleep(15 * time.Second)
		_, stop = nodetest.JoinWithKinds(t, c, c.Network.Host("m1").Dial, map[string]lookupclient.Kind{"cart": {}})
		w.Do("POST", "/v1/placements/cart/a:place", "{}").OK()
		stop()
		time.Sleep(15 * time.Second)
		check := func() (others int) {
			t.Helper()
			h, err := apiv1.NewPlacementsClient(c.Dial("client", s)).History(t.Context(), &apiv1.HistoryRequest{Kind: "cart", Key: "a", FromDisk: true})
			var got []string
			for _, e := range h.GetEvents() {
				if e.Type >= apiv1.PlacementEvent_STOPPING {
					got = append(got, strings.TrimSpace(e.Cause+" "+e.Reason))
				}
			}
			want := []string{"evict remove", "release", "evict member drain", "release", "expire"}
			if !slices.Equal(got, want) {
				t.Errorf("got %q in %v (%v), want %q", got, h, err, want)
			}
			return len(h.GetEvents()) - len(got)
		}
		check()
		s.Node.ForgetEvents()
		if n := check(); n > 0 {
			t.Errorf("got %d events from memory, want none", n)
		}
	})
}

func TestStatus_BusiestCallers(t *testing.T) {
	nodetest.WithCluster(t, 2, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		leader := c.Leader(nil)
		client, stop := nodetest.JoinWithKinds(t, c, c.Network.Host("m1").Dial, map[string]lookupclient.Kind{"cart": {}})
		defer stop()
		batch := &apiv1.BatchLookupRequest{}
		for i := range 50 {
			if _, _, err := client.Place(t.Context(), placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}); err != nil {
				t.Fatal(err)
			}
			batch.Identities = append(batch.Identities, slices.Repeat([]*apiv1.Identity{{Kind: "cart", Key: "a"}}, 20)...)
		}
		if _, err := apiv1.NewPlacementsClient(c.Dial("crawler", c.Others(leader)[0])).BatchLookup(t.Context(), batch); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, r := range nodetest.Status(t, c, leader).BusiestCallers[:2] {
			got = append(got, r.Caller+" "+r.Method)
		}
		if want := []string{"crawler BatchLookup", "m1 Place"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
