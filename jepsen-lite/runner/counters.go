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

// countersFlag makes a member process host counters.
const countersFlag = "--counters"

// detectCounters finds out whether the binary can host counters. An older one runs without them,
// and so does a scenario that needs a light load.
func (c *Config) detectCounters(ctx context.Context) error {
	if c.Scenario.Available {
		return nil
	}
	help, err := exec.CommandContext(ctx, c.Binary, slices.Concat(c.Command, []string{"member", "--help"})...).Output()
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

// counterArgs returns the arguments that make a member process host counters.
func (c *Config) counterArgs() []string {
	switch {
	case !c.counters:
		return nil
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
