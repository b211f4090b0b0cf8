package rebalance

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/placement"
)

// limit makes a member serve at most some requests a second.
func (w *counted) limit(name placement.MemberID, most float64) {
	w.served = func(m placement.MemberID, offered float64) float64 {
		if m == name {
			return min(offered, most)
		}
		return offered
	}
}

func TestTrial_NamesMemberThatServesNoMore(t *testing.T) {
	for _, most := range []float64{0, 40} {
		w := withRates(t, 100, 100, 100)
		w.limit("m0", most)
		w.run(10 * time.Minute)
		w.wantRate("m0", 100, 120)
		k := w.status()
		named := slices.Equal(k.NotRising, []placement.MemberID{"m0"}) && strings.Contains(k.WaitsFor, "m0 to serve")
		if k.State != Holding || !k.Resting || !named {
			t.Errorf("got %+v, want a kind that rests because of m0", k)
		}

		w.served = nil
		w.run(5 * time.Minute)
		if k := w.status(); k.State != Even || len(k.NotRising) > 0 {
			t.Errorf("got %+v after m0 has recovered, want an even kind", k)
		}
	}
}

func TestTrial_UnreachableNewcomerGetsLittle(t *testing.T) {
	w := withRates(t, 100, 100, 100)
	w.join(0, "new")
	w.limit("new", 0)
	w.run(10 * time.Minute)
	w.wantRate("new", 1, 20)
}

func TestTrial_UnreachableMemberGetsNoLargeKey(t *testing.T) {
	w := withRates(t, 50, 90, 90, 90)
	for _, key := range w.keysOn("m0")[:2] {
		w.setRate(key, 70)
	}
	w.limit("m3", 0)
	w.run(10 * time.Minute)
	w.wantRate("m3", 90, 120)
}

// Keys that never arrived say nothing about their target.
func TestTrial_IgnoresFailedMoves(t *testing.T) {
	w := withRates(t, 100, 100)
	w.join(0, "new")
	w.refusing = "new"
	if w.run(2*time.Minute) == 0 {
		t.Fatal("got no moves, want some that fail")
	}
	w.refusing = ""
	w.run(10 * time.Minute)
	w.wantRate("new", 55, 75)
}

// Moves continue only if the hot key stays long enough for them to help.
func TestBudget_ShiftingHotKey(t *testing.T) {
	for period, helps := range map[time.Duration]bool{90 * time.Second: false, 5 * time.Minute: true} {
		w := withRates(t, 100, 100, 100, 100)
		halfHour := func() (moves int) {
			for range 30 * time.Minute / period {
				key := fmt.Sprint(1 + w.random.IntN(200))
				usual := w.rates[key]
				w.setRate(key, 160)
				moves += w.run(period)
				w.setRate(key, usual)
			}
			return moves
		}
		halfHour()
		if moves := halfHour(); (moves > 150) != helps {
			t.Errorf("got %d moves with a shift every %v, want over 150 = %t", moves, period, helps)
		}
		if k := w.status(); !helps && !k.BudgetUsedUp {
			t.Errorf("got %+v with a shift every %v, want a budget that is used up", k, period)
		}
	}
}

func TestStatus_IrregularRates(t *testing.T) {
	w := withRates(t, 100, 100, 100)
	w.run(2 * time.Minute)
	if k := w.status(); k.RatesIrregular || k.RatesTooLow || k.WaitsFor != "" {
		t.Errorf("got %+v for steady rates, want a kind that is simply even", k)
	}
	w.served = func(m placement.MemberID, offered float64) float64 {
		if m == "m0" && time.Duration(w.now)%(4*ttl) < ttl {
			return offered + 1000
		}
		return offered
	}
	w.wantNoMoves(5*time.Minute, "for bursts")
	if k := w.status(); k.State != Even || !k.RatesIrregular || !strings.Contains(k.WaitsFor, "too irregular") {
		t.Errorf("got %+v, want rates that are too irregular", k)
	}
}
