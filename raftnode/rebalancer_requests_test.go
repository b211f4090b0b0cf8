package raftnode_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

var byRequests = lookupclient.KindUpdate{Rebalance: new(true), RebalanceBy: placement.RebalanceByRequests}

// serve sends rates[i] requests a second to the cart i.
func (f *fleet) serve(d time.Duration, rates ...int) {
	handler := func(context.Context, *lookupclient.Activation) error { return nil }
	for range d / time.Second {
		for i, rate := range rates {
			p, _, err := f.client.Place(f.t.Context(), placement.Identity{Kind: "cart", Key: fmt.Sprint(i)})
			for ; err == nil && rate > 0; rate-- {
				err = f.members[string(p.Member)].Do(f.t.Context(), p.Identity, p.Epoch, handler)
			}
		}
		time.Sleep(time.Second)
	}
}

// Members count by themselves, and the status names the busy key until one of them calls it secret.
func TestRebalancer_Requests(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		f := newFleet(t, c)
		defer f.close()
		f.join("a", nil)
		f.place(4)
		f.join("b", nil)
		nodetest.Must(f.client.SetKind(t.Context(), "cart", byRequests))
		f.serve(6*time.Minute, 40, 5, 5, 5) // b gets one key in each round
		k := f.status().Kinds[0]
		if k.State != apiv1.KindBalance_EVEN || len(k.BusyKeys) != 1 || k.BusyKeys[0].Key != "0" || len(k.NotReporting) > 0 {
			t.Fatalf("got %v, want an even kind with the busy key 0", k)
		}
		for i, want := range []float64{40, 15} {
			if m := k.Members[i]; math.Abs(m.GetRequestRate()-want) > 2 {
				t.Errorf("got %v, want %v requests a second", m, want)
			}
		}

		f.members["c"] = nodetest.Must(f.client.Join(t.Context(), lookupclient.MemberConfig{
			Name: "c", Address: "c:1", Now: nodetest.MemberNow, Kinds: map[string]lookupclient.Kind{"cart": {SecretKeys: true}},
		}))
		time.Sleep(5 * time.Second)
		if got := f.status().Kinds[0].BusyKeys; len(got) != 1 || got[0].Key != "" {
			t.Errorf("got %v, want a busy key without its name", got)
		}
	})
}

func TestRebalancer_RequestsNeedLevel(t *testing.T) {
	const old = fsm.BalanceLevel - 1
	withLevels(t, old, old, old, func(t *testing.T, c *mixedCluster) {
		f := newFleet(t, c.Cluster)
		defer f.close()
		wantRejected := func(u lookupclient.KindUpdate, reason apiv1.Reason, text string) {
			t.Helper()
			_, err := f.client.SetKind(t.Context(), "cart", u)
			if e, ok := errors.AsType[*lookupclient.Error](err); !ok || e.Reason != reason || !strings.Contains(e.Message, text) {
				t.Errorf("got %v, want %s with %q", err, reason, text)
			}
			if c.Save().HasKind("cart") {
				t.Error("a rejected request has changed the kind")
			}
		}
		wantSet := func(u lookupclient.KindUpdate, want placement.RebalanceBy) {
			t.Helper()
			k, err := f.client.SetKind(t.Context(), "cart", u)
			if stored := c.Save().KindSettings("cart").RebalanceBy; err != nil || k.RebalanceBy != want || stored != want {
				t.Errorf("%+v: got %q, %v and %q in a snapshot, want %q", u, k.RebalanceBy, err, stored, want)
			}
		}
		wantRejected(byRequests, apiv1.ReasonUnsupportedVersion, "")
		c.restartAt(fsm.FeatureLevel, c.Servers...)
		wantRejected(byRequests, apiv1.ReasonUnsupportedVersion, "berth upgrade finalize")
		wantRejected(lookupclient.KindUpdate{Attempts: 2, RebalanceBy: "cpu"}, apiv1.ReasonInvalidArgument, "identities or requests")
		wantSet(lookupclient.KindUpdate{RebalanceBy: placement.RebalanceByIdentities}, "")
		if s := c.wantLevel("before finalizing", old); len(s.Problems)+len(s.Warnings) > 0 {
			t.Errorf("got problems %q and warnings %v, want none", s.Problems, s.Warnings)
		}

		nodetest.Must(c.finalize())
		wantSet(lookupclient.KindUpdate{RebalanceBy: " Requests"}, placement.RebalanceByRequests)
		wantSet(lookupclient.KindUpdate{Rebalance: new(false)}, placement.RebalanceByRequests)
		wantSet(lookupclient.KindUpdate{RebalanceBy: placement.RebalanceByIdentities}, "")
	})
}

// A long backoff after moves that did not help must not raise the alert for kinds that hold.
func TestRebalancer_RestingIsNotHolding(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		f := newFleet(t, c)
		defer f.close()
		for _, name := range []placement.MemberID{"a", "b"} {
			f.join(string(name), func() float64 { // the fuller member is always the busy one
				v := c.Servers[0].Node.Group().View()
				if m := v.Roster.Find(name); m != nil && v.MemberKindLoad(m.Incarnation, "cart") > 10 {
					return 5
				}
				return 1
			})
		}
		f.place(21)
		if err := f.switchTo(true); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Minute)
		gauges := &mixedCluster{Cluster: c, t: t}
		gauges.wantGauge("berth_rebalancer_kinds", "resting", 1)
		gauges.wantGauge("berth_rebalancer_kinds", "holding", 0)
	})
}
