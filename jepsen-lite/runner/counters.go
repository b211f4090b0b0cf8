package runner

import (
	"bytes"
	"context"
	"errors"
	"os/exec"
	"slices"

	"github.com/berth/berth/jepsen-lite/workload"
	"github.com/berth/berth/lookupclient"
)

// countersFlag makes a member process host counters. lightFlag makes it use less CPU time.
const countersFlag, lightFlag = "--counters", "--light"

// timersFlag makes a member process host timers.
const timersFlag = "--timers"

// pinnedFlag makes each lock holder process keep a lock for which the others wait.
const pinnedFlag = "--pinned"

// detectWorkload finds out whether the binary supports the members' workload: a light one, or one with
// counters. An older binary runs its usual workload.
func (c *Config) detectWorkload(ctx context.Context) error {
	help, err := exec.CommandContext(ctx, c.Binary, slices.Concat(c.Command, []string{"member", "--help"})...).Output()
	serveHelp, _ := exec.CommandContext(ctx, c.Binary, "serve", "--help").Output()
	c.pprof = bytes.Contains(serveHelp, []byte("--pprof"))
	c.runDirs = bytes.Contains(help, []byte(runDirFlag))
	if c.Scenario.witnessed && err == nil {
		lockerHelp, _ := exec.CommandContext(ctx, c.Binary, slices.Concat(c.Command, []string{"locker", "--help"})...).Output()
		if c.pinnedLocks = bytes.Contains(lockerHelp, []byte(pinnedFlag)); !c.pinnedLocks {
			c.Note("the binary is too old to keep locks; its faults count even if they put nothing at risk")
		}
	}
	if c.Scenario.hasAgents() { // they host the counters
		c.light = true
		return c.requireService(ctx)
	}
	if c.Scenario.Available {
		c.light = bytes.Contains(help, []byte(lightFlag))
		return nil
	}
	c.timers = c.Scenario.Timers && bytes.Contains(help, []byte(timersFlag))
	c.reminders = bytes.Contains(help, []byte("reminders")) // in the description of jobsFlag
	c.counters = bytes.Contains(help, []byte(countersFlag))
	if c.counters || err != nil {
		return nil // a binary that does not run is reported when the cluster starts
	}
	if c.Scenario.Unclaimed {
		return &UnavailableError{errors.New("the binary is too old to host counters")}
	}
	c.Note("the binary is too old to host counters; running without them")
	return nil
}

// workloadArgs returns the arguments that select the workload of a member process.
func (c *Config) workloadArgs() []string {
	switch {
	case c.light:
		return []string{lightFlag}
	case !c.counters:
		return nil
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
