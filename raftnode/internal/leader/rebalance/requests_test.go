package rebalance

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/placement"
)

// counted is a world whose members report requests, with the noise of independent arrivals.
type counted struct {
	*skewed
	tooOld placement.MemberID
	secret bool
	served func(m placement.MemberID, offered float64) float64 // optional
	keys   map[placement.Incarnation]RequestReport             // only Busiest and BusiestOf
}

func newCounted(t *testing.T, seed uint64, members, carts int, exponent float64) *counted {
	w := &counted{skewed: newSkewed(t, seed, members, carts, exponent)}
	w.do(&fsm.SetKind{Kind: "cart", Settings: placement.KindSettings{RebalanceBy: placement.RebalanceByRequests}})
	w.keepalive = w.report
	return w
}

// draw returns a random number of requests.
func (w *counted) draw(rate float64, d time.Duration) uint64 {
	return poisson(w.random, rate*d.Seconds())
}

func poisson(random *rand.Rand, mean float64) (n uint64) {
	if mean > 30 {
		return uint64(max(0, math.Round(mean+math.Sqrt(mean)*random.NormFloat64())))
	}
	for sum := random.ExpFloat64(); sum < mean; sum += random.ExpFloat64() {
		n++
	}
	return n
}

func (w *counted) report() {
	if time.Duration(w.now)%(3*ttl) < tick {
		w.countKeys()
	}
	for _, m := range w.view.Roster.All() {
		r := w.keys[m.Incarnation]
		r.Kind, r.At, r.Period, r.SecretKeys = "cart", w.now, ttl/4, w.secret
		rate := w.rateOf(m.ID)
		if w.served != nil {
			rate = w.served(m.ID, rate)
		}
		r.Count = w.draw(rate, r.Period)
		r.Busiest = r.Busiest[:min(len(r.Busiest), 64)]
		if m.ID != w.tooOld {
			w.balancer.ReportRequests(m.Incarnation, r)
		}
	}
}

func (w *counted) countKeys() {
	w.keys = map[placement.Incarnation]RequestReport{}
	for p := range w.view.Placements() {
		if n := w.draw(w.rates[p.Identity.Key], 3*ttl); n > 0 {
			r := w.keys[p.Entry.Owner]
			r.Busiest, r.BusiestOf = append(r.Busiest, KeyCount{p.Identity.Key, n}), r.BusiestOf+n
			w.keys[p.Entry.Owner] = r
		}
	}
	for _, r := range w.keys {
		slices.SortFunc(r.Busiest, func(a, b KeyCount) int { return cmp.Compare(b.Count, a.Count) })
	}
}

// keysOn returns the keys that a member owns, sorted.
func (w *counted) keysOn(name placement.MemberID) (keys []string) {
	for p := range w.view.Placements() {
		if p.Entry.Owner == w.incarnation(name) {
			keys = append(keys, p.Identity.Key)
		}
	}
	slices.Sort(keys)
	return keys
}

// spread divides a rate equally among the keys of a member.
func (w *counted) spread(name placement.MemberID, rate float64) {
	keys := w.keysOn(name)
	for _, key := range keys {
		w.setRate(key, rate/float64(len(keys)))
	}
}

// withRates returns a world whose members m0, m1 and so on serve the given rates.
func withRates(t *testing.T, rates ...float64) *counted {
	w := newCounted(t, 1, len(rates), 50*len(rates), 0)
	for i, rate := range rates {
		w.spread(placement.MemberID(fmt.Sprint("m", i)), rate)
	}
	return w
}

func (w *counted) wantRate(name placement.MemberID, low, high float64) {
	w.t.Helper()
	if rate := w.rateOf(name); rate < low || rate > high {
		w.t.Errorf("%s serves %.0f requests a second, want %.0f to %.0f; %+v", name, rate, low, high, w.status())
	}
}

func (w *counted) status() KindStatus { return w.balancer.Status().Kinds[0] }

func TestRequests_Skew(t *testing.T) {
	for _, tt := range []struct {
		members, carts int
		exponent       float64
	}{{12, 600, 0.9}, {3, 300, 1.1}, {12, 3000, 0.9}, {12, 3000, 0.5}, {12, 3000, 1.2}, {48, 3000, 0.9}} {
		if tt.carts > 1000 && !longtest.Full() {
			continue
		}
		for seed := range uint64(longtest.Rounds(5, 1)) {
			w := newCounted(t, seed, tt.members, tt.carts, tt.exponent)
			limit := max(100, slices.Max(slices.Collect(maps.Values(w.rates)))) + 25
			moves := w.run(15 * time.Minute)
			t.Logf("%v, seed %d: %d moves, peak %.0f of %.0f", tt, seed, moves, w.peak(), limit)
			if w.peak() > limit || moves > tt.carts/4 {
				t.Errorf("got a peak of %.0f after %d moves, want at most %.0f and %d", w.peak(), moves, limit, tt.carts/4)
			}
			if late := w.run(5 * time.Minute); late > tt.carts/50 {
				t.Errorf("got %d moves in the next five minutes, want at most %d", late, tt.carts/50)
			}
		}
	}
}

func TestRequests_NoiseMovesNothing(t *testing.T) {
	for _, rate := range []float64{1.5, 100} {
		withRates(t, rate, 1.05*rate, 0.95*rate, rate).wantNoMoves(20*time.Minute, "for noise")
	}
}

func TestRequests_IdleKindStays(t *testing.T) {
	for _, rate := range []float64{0, 0.5} {
		w := withRates(t, rate, 0)
		w.join(0, "empty")
		w.wantNoMoves(5*time.Minute, "while idle")
		if k := w.status(); k.State != Even || len(k.NotReporting) > 0 || !k.RatesTooLow || k.WaitsFor == "" {
			t.Errorf("got %+v, want an even kind whose members report rates that are too low", k)
		}
	}
}

func TestRequests_BurstMovesNothing(t *testing.T) {
	w := withRates(t, 107, 100, 93)
	key := w.keysOn("m0")[0]
	usual := w.rates[key]
	w.run(2 * time.Minute)
	for _, rate := range []float64{50, 300, 1e6} {
		w.setRate(key, rate)
		w.wantNoMoves(30*time.Second, "in a burst")
		w.setRate(key, usual)
		w.wantNoMoves(97*time.Second, "after a burst")
	}
}

func TestRequests_PeriodicJobHidesNothing(t *testing.T) {
	w := withRates(t, 160, 70, 70)
	w.served = func(_ placement.MemberID, offered float64) float64 {
		if time.Duration(w.now)%time.Minute < ttl {
			return offered + 1000
		}
		return offered
	}
	w.run(10 * time.Minute)
	w.wantRate("m0", 90, 130)
}

func TestRequests_KeyThatFillsAMember(t *testing.T) {
	for _, secret := range []bool{false, true} {
		w := withRates(t, 100, 100, 100)
		key := w.keysOn("m0")[0]
		w.secret = secret
		w.setRate(key, 400)
		w.run(6 * time.Minute)
		w.wantRate("m0", 400, 440)
		if secret {
			key = ""
		}
		if k := w.status(); k.State != Even || len(k.BusyKeys) != 1 || k.BusyKeys[0].Key != key || k.BusyKeys[0].Member != "m0" {
			t.Errorf("got %+v, want an even kind with the busy key %q on m0", k, key)
		}
	}
}

func TestRequests_SlowMoveHidesSecretKey(t *testing.T) {
	w := withRates(t, 200, 100)
	w.secret, w.stuck = true, "m0"
	w.run(90 * time.Second)
	if got := w.status().WaitsFor; !strings.Contains(got, "m0 to release an identity") {
		t.Errorf("the kind waits for %q, want a move without its key", got)
	}
}

// No member has room for either key until it passes on some of its own.
func TestRequests_TwoLargeKeys(t *testing.T) {
	w := withRates(t, 0, 92, 92, 92, 92, 92)
	for _, key := range w.keysOn("m0")[:2] {
		w.setRate(key, 70)
	}
	if w.run(5 * time.Minute); w.peak() > 118 {
		t.Errorf("got a peak of %.0f, want at most 118", w.peak())
	}
}

// Some member must have one more of the equal keys, and it does not matter which.
func TestRequests_IndivisibleKeys(t *testing.T) {
	for _, carts := range []int{3, 9, 17} {
		w := newCounted(t, 1, 8, carts, 0)
		w.run(5 * time.Minute)
		for _, m := range w.view.Roster.All() {
			w.wantOwned(m.ID, carts/8, carts/8+1)
		}
		w.wantNoMoves(10*time.Minute, "that cannot help")
	}
}

// No key stands out, so the new member needs more of them than any report lists.
func TestRequests_ScaleOutByWeight(t *testing.T) {
	w := newCounted(t, 1, 2, 1000, 0)
	w.join(2*w.view.Roster.Find("m0").Weight, "new")
	if moves := w.run(7 * time.Minute); moves > 520 {
		t.Errorf("got %d moves, want at most 520", moves)
	}
	w.wantRate("new", 85, 105)
}

func TestRequests_Capacity(t *testing.T) {
	w := withRates(t, 100, 100)
	w.do(&fsm.Join{Member: placement.Member{ID: "small", Address: "h:1", Kinds: w.hosted, Capacity: 5}})
	if moves := w.run(5 * time.Minute); moves != 5 || w.owned("small", "cart") != 5 {
		t.Errorf("got %d moves, want the 5 that fit", moves)
	}
}

func TestRequests_RateAndHoldBack(t *testing.T) {
	w := withRates(t, 300, 10)
	w.do(&fsm.SetRebalancer{Settings: placement.RebalancerSettings{Rate: 1, HoldBackMs: 120_000}})
	w.wantNoMoves(3*time.Minute, "in the first window and the hold-back time")
	if moves := w.run(10 * time.Second); moves == 0 || moves > 10 {
		t.Errorf("got %d moves in 10 s, want 1 to 10", moves)
	}
}

func TestRequests_MemberTooOld(t *testing.T) {
	w := withRates(t, 150, 50, 10)
	w.tooOld = "m2"
	w.run(3 * time.Minute)
	w.wantRate("m0", 90, 115)
	w.wantRate("m2", 9.9, 10.1)
	if got := w.status().NotReporting; !slices.Equal(got, []placement.MemberID{"m2"}) {
		t.Errorf("got %v as not reporting, want m2", got)
	}
}

func TestRequests_OtherPlannersLeaveTheKind(t *testing.T) {
	w := withRates(t, 0, 0)
	w.join(0, "new")
	for kind, want := range map[string]bool{"": false, "cart": true} {
		plan, err := fsm.Rebalance(w.view, fsm.Rebalancing{Kind: kind, Within: 10, Most: 100})
		if err != nil || (len(plan.Moves) > 0) != want {
			t.Errorf("Rebalance of kind %q: got %+v, %v, want moves = %t", kind, plan, err, want)
		}
	}
	w.wantNoMoves(time.Minute, "by requests")
	w.do(&fsm.SetKind{Kind: "cart", Settings: placement.KindSettings{RebalanceBy: placement.RebalanceByIdentities}})
	w.run(time.Minute)
	w.wantOwned("new", 30, 34)
}

func TestRequestReport_Invalid(t *testing.T) {
	for name, r := range map[string]RequestReport{
		"no period":      {},
		"repeated key":   {Period: 1, BusiestOf: 9, Busiest: []KeyCount{{"a", 2}, {"a", 1}}},
		"unsorted":       {Period: 1, BusiestOf: 9, Busiest: []KeyCount{{"a", 1}, {"b", 2}}},
		"past the total": {Period: 1, BusiestOf: math.MaxUint64, Busiest: []KeyCount{{"a", math.MaxUint64}, {"b", 2}}},
	} {
		if r.valid() {
			t.Errorf("%s: got a valid report, want an invalid one", name)
		}
	}
}
