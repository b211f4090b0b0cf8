package rebalance

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// skewed is a world whose carts have different rates of requests.
type skewed struct {
	*world
	random *rand.Rand
	rates  map[string]float64 // by key

	summed *snapshot.View // the view that sums describes
	sums   map[placement.MemberID]float64
}

// newSkewed returns a world whose rates follow Zipf's law, with a share of 100 requests a second.
func newSkewed(t *testing.T, seed uint64, members, carts int, exponent float64) *skewed {
	w := &skewed{world: newWorld(t, "cart"), random: rand.New(rand.NewPCG(seed, 0)), rates: map[string]float64{}}
	for i := range members {
		w.join(0, placement.MemberID(fmt.Sprint("m", i)))
	}
	w.place("cart", carts)
	total := 0.0
	for rank := range carts {
		total += math.Pow(float64(rank+1), -exponent)
	}
	for rank, i := range w.random.Perm(carts) {
		w.rates[fmt.Sprint(i+1)] = 100 * float64(members) * math.Pow(float64(rank+1), -exponent) / total
	}
	return w
}

func (w *skewed) setRate(key string, rate float64) { w.rates[key], w.summed = rate, nil }

// rateOf returns the exact rate of a member.
func (w *skewed) rateOf(name placement.MemberID) float64 {
	if w.summed != w.view {
		w.summed, w.sums = w.view, map[placement.MemberID]float64{}
		for p := range w.view.Placements() {
			if m := w.view.Incarnation(p.Entry.Owner); m != nil {
				w.sums[m.ID] += w.rates[p.Identity.Key]
			}
		}
	}
	return w.sums[name]
}

// peak returns the rate of the busiest member.
func (w *skewed) peak() (rate float64) {
	for _, m := range w.view.Roster.All() {
		rate = max(rate, w.rateOf(m.ID))
	}
	return rate
}

// withLoad makes the members report their exact rates as load figures.
func (w *skewed) withLoad() *skewed {
	w.load = func(m *placement.Member) (float64, bool) { return w.rateOf(m.ID), true }
	return w
}
