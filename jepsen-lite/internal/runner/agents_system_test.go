//go:build system && linux

package runner

import (
	"slices"
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/nemesis"
)

// This test needs root and either kind of network. It omits the faults that wait for a lease.
func TestRun_Agents(t *testing.T) {
	c := short(t)
	c.Scenario, c.Duration = agentScenario(false), DurationMin
	c.Scenario.Faults = slices.DeleteFunc(c.Scenario.Faults, func(f nemesis.Fault) bool {
		return f.Kind == nemesis.Kill || f.Kind == nemesis.Pause || f.Kind == nemesis.Cut
	})
	if got, want := checkPasses(t, c).Injected, len(c.Scenario.Faults); got != want {
		t.Errorf("injected %d faults, want %d", got, want)
	}
}
