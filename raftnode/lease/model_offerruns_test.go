package lease

import (
	"fmt"
	"testing"
)

func TestModel_Offers(t *testing.T) {
	models := []offerModel{{attempts: 2, tenures: 2, moves: true}, {attempts: 3, tenures: 1}}
	if *whole {
		models = []offerModel{
			{attempts: 3, tenures: 2, moves: true, blocks: true}, {attempts: 3, tenures: 3}, {attempts: 4, tenures: 1, moves: true},
		}
	}
	for _, m := range models {
		name := fmt.Sprintf("attempts=%d tenures=%d", m.attempts, m.tenures)
		t.Run(name, func(t *testing.T) {
			f, trace := searched[offerState](&m, mostStates)
			t.Log(line("offers", name, &f))
			if !f.all {
				t.Fatalf("the search did not finish without a violation:\n%s", trace)
			}
			want := []string{reachOfferRuns, reachLateOrder}
			if m.tenures > 1 {
				want = append(want, reachDeposedClaims)
			}
			for _, situation := range want {
				if f.reached[situation] == 0 {
					t.Errorf("not reached: %s", situation)
				}
			}
		})
	}
}

// Without any one part of a rule, the search finds a violation.
func TestModel_OfferRules(t *testing.T) {
	for _, tt := range []struct {
		name  string
		model offerModel
	}{
		{"O1 Place waits", offerModel{attempts: 2, tenures: 1, disabled: placeWaits}},
		{"O1 offer waits", offerModel{attempts: 2, tenures: 1, disabled: offerWaits}},
		{"O1 one offer", offerModel{attempts: 2, tenures: 1, disabled: oneOffer}},
		{"O1 unknown outcome", offerModel{attempts: 2, tenures: 2, disabled: unknownIsOpen}},
		{"O1 move", offerModel{attempts: 3, tenures: 1, moves: true, disabled: notWhileMoving}},
		{"O2 tenure", offerModel{attempts: 2, tenures: 2, disabled: endsWithTenure}},
		{"O2 own entry", offerModel{attempts: 2, tenures: 2, disabled: ownEntry}},
		{"O2 unused position", offerModel{attempts: 2, tenures: 1, disabled: unusedPosition}},
		{"O2 fresh epoch", offerModel{attempts: 2, tenures: 1, disabled: freshEpoch}},
		{"O3 owner", offerModel{attempts: 2, tenures: 1, disabled: checksOwner}},
		{"O3 block", offerModel{attempts: 2, tenures: 1, blocks: true, disabled: checksBlock}},
		{"O4 eviction waits", offerModel{attempts: 1, tenures: 1, disabled: evictionWaits}},
		{"O4 offer waits", offerModel{attempts: 1, tenures: 1, disabled: notWhileEvicting}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f, trace := searched[offerState](&tt.model, mostStates)
			if f.violated == "" {
				t.Fatalf("got no violation in %d states, want one", f.states)
			}
			t.Log("\n" + trace)
		})
	}
}
