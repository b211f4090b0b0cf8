package rebalance

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/berth/berth/placement"
)

// noisy returns load figures that are off by up to half, and for which identities cost costOfA on
// member a and 1 on the others.
func noisy(w *world, seed uint64, costOfA float64) func(*placement.Member) (float64, bool) {
	rng := rand.New(rand.NewPCG(seed, 0))
	return func(m *placement.Member) (float64, bool) {
		figure := float64(w.owned(m.ID, "cart")) * (0.5 + rng.Float64())
		if m.ID == "a" {
			figure *= costOfA
		}
		return figure, true
	}
}

func TestLoad_Shares(t *testing.T) {
	w := even(t)
	w.load = func(m *placement.Member) (float64, bool) {
		return float64(w.owned(m.ID, "cart")) * map[placement.MemberID]float64{"a": 1.5, "b": 1, "c": 1}[m.ID], true
	}
	w.run(time.Minute)
	w.wantOwned("a", 750, 788)
	w.balancer = New(ttl)
	w.wantNoMoves(5*time.Minute, "under the next leader")
}

func TestLoad_Noise(t *testing.T) {
	for seed := range uint64(3) {
		w := even(t)
		w.load = noisy(w, seed, 1)
		w.wantNoMoves(30*time.Minute, "for noise alone")

		w.load = noisy(w, seed, 2)
		w.run(30 * time.Minute)
		w.wantOwned("a", 540, 720) // 600 is even
		for _, m := range w.moves {
			if m.To == "a" {
				t.Fatalf("seed %d: %v moved back to a", seed, m.Identity)
			}
		}
	}
}

func TestLoad_Spike(t *testing.T) {
	w, spike := even(t), false
	w.load = func(m *placement.Member) (float64, bool) {
		if m.ID == "a" && spike {
			spike = false
			return placement.ReportedLoadMax, true
		}
		return float64(w.owned(m.ID, "cart")), true
	}
	for range 3 {
		spike = true
		w.wantNoMoves(time.Minute, "for one spike")
	}
}

func TestLoad_WrongFigure(t *testing.T) {
	for _, tt := range []struct {
		figure    float64
		low, high int // what a ends up with, of 3,000
		ignored   bool
	}{
		{0, 1425, 1500, false}, {1e-300, 1425, 1500, false}, {placement.ReportedLoadMax, 600, 630, false},
		{-1, 900, 1100, true}, {math.NaN(), 900, 1100, true}, {math.Inf(1), 900, 1100, true}, {1e16, 900, 1100, true},
	} {
		t.Run(fmt.Sprint(tt.figure), func(t *testing.T) {
			w := even(t)
			w.load = func(m *placement.Member) (float64, bool) {
				if m.ID == "a" {
					return tt.figure, true
				}
				return float64(w.owned(m.ID, "cart")), true
			}
			w.run(2 * time.Minute)
			w.wantNoMoves(10*time.Minute, "after the first round")
			w.wantOwned("a", tt.low, tt.high)
			if s := w.balancer.Status(); s.Kinds[0].Members[0].LoadIgnored != tt.ignored || (s.IgnoredLoads > 0) != tt.ignored {
				t.Errorf("got status %+v, want ignored = %t", s, tt.ignored)
			}
		})
	}
}

func TestLoad_Idle(t *testing.T) {
	w := uneven(t)
	w.load = func(m *placement.Member) (float64, bool) { return 0, m.ID != "c" }
	w.run(time.Minute)
	w.wantOwned("a", 300, 315)
}

// One identity causes a third of all load. Its owner sheds the others, and the moves end.
func TestLoad_HotIdentity(t *testing.T) {
	for key := range 4 {
		w := even(t)
		w.load = func(m *placement.Member) (float64, bool) {
			figure := float64(w.owned(m.ID, "cart"))
			if _, owner := w.view.Lookup(placement.Identity{Kind: "cart", Key: fmt.Sprint(key + 1)}); owner != nil && owner.ID == m.ID {
				figure += 1500
			}
			return figure, true
		}
		if w.run(10*time.Minute) == 0 {
			t.Error("nothing moved")
		}
		w.wantNoMoves(10*time.Minute, "after ten minutes")
	}
}

// The figure is a moving average with a time constant of 20 s, so it lags behind the moves.
func TestLoad_Lag(t *testing.T) {
	w := even(t)
	average := map[placement.MemberID]float64{}
	w.load = func(m *placement.Member) (float64, bool) {
		average[m.ID] += (float64(w.owned(m.ID, "cart")) - average[m.ID]) / 16
		return average[m.ID], true
	}
	w.run(2 * time.Minute)
	w.join(0, "d")
	if n := w.run(10 * time.Minute); n > 900 {
		t.Errorf("got %d moves, want at most 900, where 750 would make it even", n)
	}
	w.wantOwned("d", 675, 825)
}
