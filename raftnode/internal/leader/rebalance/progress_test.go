package rebalance

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/placement"
)

func TestLoad_BusyKeyComesToRest(t *testing.T) {
	for seed := range uint64(longtest.Rounds(8, 1)) {
		w := newSkewed(t, seed, 12, 3000, 0.9).withLoad()
		w.run(10 * time.Minute)
		w.wantNoMoves(5*time.Minute, "after ten minutes")
	}
}

// Some of these fleets need a round that makes them less even.
func TestLoad_MildSkewGetsEven(t *testing.T) {
	for seed := range uint64(longtest.Rounds(8, 2)) {
		w := newSkewed(t, seed, 12, 3000, 0.7).withLoad()
		if w.run(10 * time.Minute); w.peak() > 111 {
			t.Errorf("seed %d: the busiest member has %.0f%% of its share, want at most 111%%", seed, w.peak())
		}
	}
}

// Rounds miss by chance if a few keys are heavy, or if the load shifts before they are judged.
func TestLoad_ShiftsCauseNoLongBackoff(t *testing.T) {
	const carts, heavy = 200, 8
	for seed := range uint64(longtest.Rounds(6, 1)) {
		w := newSkewed(t, seed, 4, carts, 0).withLoad()
		for shift := range 6 {
			for key := range w.rates {
				w.setRate(key, 2)
			}
			for range heavy {
				w.setRate(fmt.Sprint(1+w.random.IntN(carts)), 50)
			}
			share := 0.0
			for _, rate := range w.rates {
				share += rate / 4
			}
			for minute := 0; minute < 10 && w.peak() > 1.15*share; minute++ {
				w.run(time.Minute)
				if backoff := w.balancer.kinds[0].progress.until.Sub(w.now); backoff > time.Minute {
					t.Fatalf("seed %d, shift %d: got a backoff of %v at %.2f shares, want another round", seed, shift, backoff, w.peak()/share)
				}
			}
			w.run(time.Minute)
		}
	}
}

// futile returns a world that is in a long backoff, because whichever member has the most carts is
// the busy one.
func futile(t *testing.T) *world {
	w := newWorld(t, "cart")
	w.join(0, "a", "b")
	w.place("cart", 201)
	w.load = func(m *placement.Member) (float64, bool) {
		if w.owned(m.ID, "cart") > 100 {
			return 500, true
		}
		return 100, true
	}
	w.run(10 * time.Minute)
	if k := w.balancer.Status().Kinds[0]; k.State != Holding || !k.Resting || !strings.Contains(k.WaitsFor, "did not even out") {
		t.Fatalf("got %+v, want a backoff and its reason", k)
	}
	return w
}

func TestProgress_BackoffDoubles(t *testing.T) {
	w := futile(t)
	w.wantNoMoves(12*time.Minute, "in the first long backoff")
	if w.run(5*time.Minute) == 0 {
		t.Error("got no moves after the backoff, want another round")
	}
	w.wantNoMoves(28*time.Minute, "in the second long backoff")
}

func TestProgress_ChangeEndsBackoff(t *testing.T) {
	for name, change := range map[string]func(*world){
		"members":    func(w *world) { w.join(0, "c") },
		"placements": func(w *world) { w.place("cart", 30) },
		"load": func(w *world) {
			w.load = func(m *placement.Member) (float64, bool) { return float64(w.owned(m.ID, "cart")), true }
		},
	} {
		w := futile(t)
		if change(w); w.run(time.Minute) == 0 {
			t.Errorf("got no moves after a change of the %s, want a round", name)
		}
	}
}
