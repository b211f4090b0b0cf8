package runner

import (
	"testing"

	"github.com/berth/berth/jepsen-lite/nemesis"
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
