package sim

import (
	"testing"
	"time"
)

// The leader sheds a flood of placements while the usual workloads run. No member loses its lease,
// the leader stays, and placements succeed again afterwards.
func TestOverload(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	p := PlanOf(overloadEvery) // for its clock rates and latency
	p.Faults = p.overloadScene(2 * time.Second)
	p.Length = endOf(p.Faults)
	if !p.hasOverload() {
		t.Fatal("the plan has no overload")
	}
	for _, violation := range Run(t, p).Found {
		t.Error(violation)
	}
}

// Any other fault could explain a lost lease or an election, so none may overlap an overload.
func TestPlanOf_OverloadRunsAlone(t *testing.T) {
	for seed := range uint64(200) {
		for _, p := range []Plan{PlanOf(seed), PlanOf(seed).Until(6 * time.Second)} {
			if want := seed%overloadEvery == 0; p.hasOverload() != want {
				t.Fatalf("seed %d: overload is %t, want %t", seed, !want, want)
			}
			for _, f := range p.Faults[1:] {
				if p.hasOverload() && f.At < endOf(p.Faults[:1]) {
					t.Errorf("seed %d: %v starts during %v", seed, f, p.Faults[0])
				}
			}
		}
	}
}
