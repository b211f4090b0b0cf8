package nemesis

import (
	"slices"
	"testing"
	"time"
)

var testMenu = []Fault{
	{Kill, Leader, 100 * time.Millisecond, 2 * time.Second},
	{Pause, Member, 3 * time.Second, 4 * time.Second},
	{Halve, None, time.Second, time.Second},
}

func TestPlan_Deterministic(t *testing.T) {
	a, b := Plan(testMenu, true, 7, time.Minute), Plan(testMenu, true, 7, time.Minute)
	if !slices.Equal(a, b) {
		t.Error("one seed gave two plans, want one")
	}
	if c := Plan(testMenu, true, 8, time.Minute); slices.Equal(a, c) {
		t.Error("two seeds gave one plan, want two")
	}
}

func TestPlan_RespectsDurationAndLanes(t *testing.T) {
	for seed := range uint64(200) {
		for _, together := range []bool{false, true} {
			most := 1
			if together {
				most = 2
			}
			steps := Plan(testMenu, together, seed, 30*time.Second)
			for i, s := range steps {
				if s.At < 0 || s.Lasts < s.Least || s.Lasts > s.Most || s.At+s.Lasts > 30*time.Second {
					t.Fatalf("seed %d: %v does not fit into 30s", seed, s)
				}
				under := 1
				for _, o := range steps[:i] {
					if o.At > s.At {
						t.Fatalf("seed %d: the steps are not in order", seed)
					}
					if o.At+o.Lasts > s.At {
						under++
					}
				}
				if under > most {
					t.Fatalf("seed %d: %d steps are in progress at %v, want at most %d", seed, under, s.At, most)
				}
			}
		}
	}
}

func TestPlan_FirstStepsCoverMenu(t *testing.T) {
	steps := Plan(testMenu, false, 3, time.Minute)
	for _, f := range testMenu {
		if !slices.ContainsFunc(steps[:len(testMenu)], func(s Step) bool { return s.Fault == f }) {
			t.Errorf("%v is not among the first %d steps: %v", f, len(testMenu), steps)
		}
	}
}

func TestCertain_EverySeedHasStep(t *testing.T) {
	d, fewer := Certain(testMenu), 0
	for seed := range uint64(5000) {
		if len(Plan(testMenu, false, seed, d)) == 0 {
			t.Errorf("seed %d has no step within %v", seed, d)
		}
		if len(Plan(testMenu, false, seed, d/2)) == 0 {
			fewer++
		}
	}
	if fewer == 0 {
		t.Error("every seed has a step in half the duration, want a tight bound")
	}
}

func TestPlan_EmptyMenu(t *testing.T) {
	if got := Plan(nil, true, 1, time.Hour); len(got) != 0 {
		t.Errorf("Plan = %v, want no steps", got)
	}
}

// A short run with two lanes has faults from both halves of the menu, and LeftOut returns the rest.
func TestPlan_ShortRunUsesBothHalves(t *testing.T) {
	for seed := range uint64(100) {
		steps := Plan(testMenu, true, seed, 8*time.Second)
		half := len(testMenu) / 2
		has := func(menu []Fault) bool { return len(LeftOut(menu, steps)) < len(menu) }
		if !has(testMenu[:half]) || !has(testMenu[half:]) {
			t.Errorf("seed %d: steps = %v, want both halves of the menu", seed, steps)
		}
		if out := LeftOut(testMenu, steps); slices.ContainsFunc(out, func(f Fault) bool {
			return slices.ContainsFunc(steps, func(s Step) bool { return s.Fault == f })
		}) {
			t.Errorf("seed %d: LeftOut = %v, want the faults that are not in %v", seed, out, steps)
		}
	}
}
