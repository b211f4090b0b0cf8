package raftnode_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// history returns an identity's history from one server, as strings.
func history(t *testing.T, c *raftnodetest.Cluster, s *raftnodetest.Server, key string) (events []string, h *apiv1.HistoryResponse) {
	t.Helper()
	h, err := apiv1.NewPlacementsClient(c.Dial("client", s)).History(t.Context(), &apiv1.HistoryRequest{Kind: "file", Key: key})
	if err != nil {
		t.Fatalf("%s: %v", s.Name, err)
	}
	if h.Read.ServedBy != s.Name {
		t.Errorf("%s: got %v, want a local read", s.Name, h.Read)
	}
	for _, e := range h.Events {
		if at := e.Time.AsTime(); time.Since(at) < 0 || time.Since(at) > time.Hour {
			t.Errorf("%s: %v has the time %v, want one in the past hour", s.Name, e, at)
		}
		events = append(events, fmt.Sprintf("%d %v %s by %s, epoch %d", e.Index, e.Type, e.Member, e.Cause, e.Epoch))
	}
	return events, h
}

// Every server returns the same history, including all changes acknowledged before the request. A
// server that started from a snapshot reports that earlier events are missing.
func TestHistory_SameOnEveryServer(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		id := placement.Identity{Kind: "file", Key: "a/b"}
		want := []apiv1.PlacementEvent_Type{apiv1.PlacementEvent_PLACED, apiv1.PlacementEvent_SETTLED}
		var epochs []uint64
		for round := range 3 {
			p, _, err := client.Place(ctx, id)
			if err != nil {
				t.Fatal(err)
			}
			epochs = append(epochs, uint64(p.Epoch))
			first, h := history(t, c, c.Servers[round], id.Key)
			for _, s := range c.Servers {
				if events, _ := history(t, c, s, id.Key); !slices.Equal(events, first) {
					t.Errorf("%s returns %q, but %s returns %q", s.Name, events, c.Servers[round].Name, first)
				}
			}
			var types []apiv1.PlacementEvent_Type
			for i, e := range h.Events {
				types = append(types, e.Type)
				if e.Epoch != epochs[i/4] || e.Member != "m1" || e.Kind != "file" || e.Key != id.Key || (e.RequestId != "") != (e.Type == apiv1.PlacementEvent_PLACED || e.Type == apiv1.PlacementEvent_STOPPING) {
					t.Errorf("round %d: event %d is %v, want epoch %d", round, i, e, epochs[i/4])
				}
			}
			if !slices.Equal(types, want) || h.AfterIndex != 0 {
				t.Errorf("round %d: %v after %d, want %v", round, types, h.AfterIndex, want)
			}
			if err := client.Remove(ctx, id, 0, nil); err != nil {
				t.Fatal(err)
			}
			want = append(want, apiv1.PlacementEvent_STOPPING, apiv1.PlacementEvent_REMOVED, apiv1.PlacementEvent_PLACED, apiv1.PlacementEvent_SETTLED)
		}

		s := c.Others(c.Leader(nil))[0]
		history(t, c, s, id.Key) // wait until it has the removal
		at := s.Node.Group().View().Index
		if err := s.Node.Group().TakeSnapshot(); err != nil {
			t.Fatal(err)
		}
		s.Stop()
		s.Start()
		nodetest.AwaitReady(t, c, s)
		events, h := history(t, c, s, id.Key)
		if h.AfterIndex < at || len(events) != 0 {
			t.Errorf("after a start from a snapshot at %d: got %q after %d, want no events, and at least that index", at, events, h.AfterIndex)
		}
		if _, _, err := client.Place(ctx, id); err != nil {
			t.Fatal(err)
		}
		if events, again := history(t, c, s, id.Key); again.AfterIndex != h.AfterIndex || len(events) != 2 {
			t.Errorf("after another placement: got %q after index %d, want two events after %d", events, again.AfterIndex, h.AfterIndex)
		}
	})
}
