package fleet

import (
	"context"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// skew is the number of requests per second for each identity.
type skew map[placement.Identity]float64

func (s skew) rate(id placement.Identity) float64 { return s[id] }

// addSkewed adds 3,000 carts whose rates follow Zipf's law. The busiest gets 8% of all requests.
// It also returns how many shares that is.
func (f *fleet) addSkewed() (s skew, busiestKey float64) {
	const highest = 100
	s = skew{}
	total := 0.0
	for rank, id := range f.add(cart, 3000) {
		s[id] = highest / math.Pow(float64(rank+1), 0.9)
		total += s[id]
	}
	return s, highest / total * float64(*members)
}

// serve sends requests to the owners for some time, as a Poisson process for each identity.
func (f *fleet) serve(s skew, d time.Duration) {
	handler := func(context.Context, *lookupclient.Activation) error { return nil }
	for range d / time.Second {
		for _, id := range f.ids {
			for sum := f.random.ExpFloat64(); sum < s[id]; sum += f.random.ExpFloat64() {
				if at := f.find(id); at.member != "" { // a request that meets a move is dropped
					_ = f.cluster.Member(at.member).Do(context.Background(), id, at.epoch, handler)
				}
			}
		}
		time.Sleep(time.Second)
	}
}

func TestRebalancer_ByRequests(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	settings := lookupclient.KindUpdate{Rebalance: new(true), RebalanceBy: placement.RebalanceByRequests}
	run(t, setup{settings: settings}, func(f *fleet) {
		load, busiestKey := f.addSkewed()
		f.joinNew(*members)
		f.request()
		f.serve(load, 15*time.Minute)
		f.atMost("restarts in 15 minutes", f.restarts(), 0.15)
		f.atMost("most shares", slices.Max(f.shares(load.rate)), max(1, busiestKey)+0.25)
	})
}

// The rebalancer empties the member of a busy key, which must not make it the target for a leaver's keys.
func TestBalanced_AvoidsMemberThatAKeyFills(t *testing.T) {
	settings := lookupclient.KindUpdate{Strategy: "balanced", Rebalance: new(true), RebalanceBy: placement.RebalanceByRequests}
	runSlow(t, setup{settings: settings}, func(f *fleet) {
		f.joinNew(4)
		load := skew{}
		for _, id := range f.add(cart, 80) {
			load[id] = 0.5
		}
		hot := f.ids[0]
		load[hot] = 30
		f.request()
		f.serve(load, 3*time.Minute)

		busiest := f.find(hot).member
		leaver := f.live[slices.IndexFunc(f.live, func(name string) bool { return name != busiest })]
		before := f.sumByMember(ofKind(cart))[busiest]
		f.stop(leaver)
		f.request()
		f.atMost("identities that the busiest member gets", f.sumByMember(ofKind(cart))[busiest]-before, 0)
	})
}

func TestRebalancer_ByLoadComesToRest(t *testing.T) {
	longtest.Skip(t) // package rebalance has a short form
	run(t, setup{settings: lookupclient.KindUpdate{Rebalance: new(true)}}, func(f *fleet) {
		load, _ := f.addSkewed()
		f.configure = func(c *lookupclient.MemberConfig) {
			c.Load = func() float64 { return f.sumByMember(load.rate)[string(c.Name)] }
		}
		f.joinNew(*members)
		f.request()
		time.Sleep(10 * time.Minute)
		restarts := f.restarts()
		time.Sleep(5 * time.Minute)
		f.atMost("restarts in the next 5 minutes", f.restarts()-restarts, 0.05)
	})
}
