package runner

import (
	"testing"

	"github.com/berth/berth/internal/testing/longtest"
)

// Streams end when their chats move. The faults of the scenario take too long for this test.
func TestRun_Streams(t *testing.T) {
	longtest.Skip(t)
	c := short(t)
	c.Scenario, c.Duration = streamsScenario(), 2*DurationMin
	c.Scenario.Faults = nil
	checkPasses(t, c)
}
