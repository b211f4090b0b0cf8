package runner

import (
	"slices"
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/nemesis"
)

// Even the shortest run has every fault, and each failover outlasts the lease.
func TestPlan_Failovers(t *testing.T) {
	s, _ := Find("failovers")
	for _, s.Site = range Sites() {
		c := Config{Scenario: s, Duration: DurationMin}
		kinds := map[nemesis.Kind]bool{}
		for _, step := range c.plan() {
			kinds[step.Kind] = true
			if step.Lasts <= s.Site.Lease {
				t.Errorf("%s: got %v, want more than %v", s.Label(), step, s.Site.Lease)
			}
		}
		if len(kinds) != len(s.Faults) {
			t.Errorf("%s: got %v, want all of %v", s.Label(), kinds, s.Faults)
		}
	}
}

// Only the site with a short lease leaves out faults.
func TestConfig_CoveredFaults(t *testing.T) {
	for _, s := range Scenarios() {
		for _, s.Site = range []Site{zone, region, regions} {
			if got := s.Site.coveredFaults(s.Faults); !slices.Equal(got, s.Faults) {
				t.Errorf("%s: got %v, want %v", s.Label(), got, s.Faults)
			}
		}
	}
	const all = -1
	for name, want := range map[string]int{"failovers": 2, "slow-failover": 0, "glitches": all, "planned-steps": all} {
		s, _ := Find(name)
		if want == all {
			want = len(s.Faults)
		}
		s.Site = shortLeaseZone
		c := Config{Scenario: s, Root: "root", Binary: "berth"}
		if err := c.Validate(); (err != nil) != (want == 0) {
			t.Errorf("%s: Validate = %v, want an error only if no fault is left", name, err)
		}
		c.withDefaults()
		if got := c.Scenario.Faults; len(got) != want {
			t.Errorf("%s: got %v, want %d faults", name, got, want)
		}
	}
}
