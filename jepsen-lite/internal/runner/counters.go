package runner

import (
	"context"

	"github.com/berth/berth/jepsen-lite/internal/workload"
	"github.com/berth/berth/lookupclient"
)

// countersFlag makes a member process host counters. lightFlag makes it use less CPU time.
const countersFlag, lightFlag = "--counters", "--light"

// timersFlag makes a member process host timers.
const timersFlag = "--timers"

// pinnedFlag makes each lock holder process keep a lock for which the others wait.
const pinnedFlag = "--pinned"

// chooseWorkload selects the members' workload: a light one, or one with counters.
func (c *Config) chooseWorkload() {
	c.light = c.Scenario.hasAgents() || c.Scenario.Available // agents host the counters
	c.counters = !c.light
	c.timers = c.counters && c.Scenario.Timers
}

// workloadArgs returns the arguments that select the workload of a member process.
func (c *Config) workloadArgs() []string {
	switch {
	case c.light:
		return []string{lightFlag}
	case c.timers:
		return []string{countersFlag, timersFlag}
	case c.Scenario.Unclaimed:
		return []string{countersFlag, "--unclaimed"}
	}
	return []string{countersFlag}
}

// setUpCounters places the always-on counters, if the run has counters.
func (k *cluster) setUpCounters(ctx context.Context) error {
	if !k.config.counters {
		return nil
	}
	return k.operate(ctx, "place the always-on identities", func(ctx context.Context, c *lookupclient.Client) error {
		return workload.SetUpCounters(ctx, c, k.config.Members)
	})
}
