package runner

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/jepsen-lite/internal/risk"
	"github.com/berth/berth/jepsen-lite/internal/switchnet"
)

// The fault phase of a scenario with witnesses has two parts. Timed steps come first, as in any
// scenario: they have random lengths, and do not wait for the cluster. Witnessed steps follow, one for
// each fault that has a [risk.Goal]. Each starts on a healthy cluster, and lasts until it has reached
// that goal. This file divides the time between the two parts.

const (
	// shortFaults is how many of the faults with a goal are also injected in a timed step, by default.
	shortFaults = 2
	// witnessedBudget is the usual length of a witnessed step, with the recovery from it.
	witnessedBudget = 6 * time.Second
)

func goalOf(f nemesis.Fault) risk.Goal { return risk.GoalOf(f.String()) }

func overlapsLeaders(f nemesis.Fault) bool { return goalOf(f) == risk.DeposedLookup }

// witnessedFaults returns the faults of the witnessed steps, in their order. With a fixed duration,
// those are the ones that fit after the timed steps have had each fault.
func (c *Config) witnessedFaults() []nemesis.Fault {
	if !c.Scenario.witnessed {
		return nil
	}
	faults := slices.DeleteFunc(slices.Clone(c.Scenario.Faults), func(f nemesis.Fault) bool { return goalOf(f) == risk.None })
	rand.New(rand.NewPCG(c.Seed, 10)).Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	if c.everyFault {
		return faults
	}
	timed := max(defaultDuration, c.timeForTimedFaults())
	fit := max(0, int((c.Duration-timed)/witnessedBudget))
	return faults[:min(fit, len(faults))]
}

// timedFaults returns the menu of the timed steps.
func (c *Config) timedFaults() []nemesis.Fault {
	if !c.Scenario.witnessed {
		return c.Scenario.Faults
	}
	menu := slices.DeleteFunc(slices.Clone(c.Scenario.Faults), overlapsLeaders)
	if !c.everyFault {
		return menu
	}
	long := slices.DeleteFunc(c.witnessedFaults(), overlapsLeaders)
	onlyLong := long[min(shortFaults, len(long)):]
	return slices.DeleteFunc(menu, func(f nemesis.Fault) bool { return slices.Contains(onlyLong, f) })
}

// witnessedTime returns the part of the duration that is reserved for the witnessed steps.
func (c *Config) witnessedTime() time.Duration {
	return time.Duration(len(c.witnessedFaults())) * witnessedBudget
}

// witnessedSteps returns the steps that end the plan. Their starts are estimates, and their lengths
// are minimums.
func (c *Config) witnessedSteps() (steps []nemesis.Step) {
	rng := rand.New(rand.NewPCG(c.Seed, 11))
	at := c.Duration - c.witnessedTime()
	for _, f := range c.witnessedFaults() {
		steps = append(steps, nemesis.Step{Fault: f, At: at, Lasts: f.Most, Draw: rng.Uint64()})
		at += witnessedBudget
	}
	return steps
}

// requiresRisk reports whether a fault counts only if it has reached its goal.
func (c *Config) requiresRisk() bool { return c.everyFault && c.Scenario.witnessed }

// dropImpossibleOverlaps removes the faults that make leaders overlap if the network does not suit
// them, so that the rest of the scenario can run. It returns the reason, or "".
func (c *Config) dropImpossibleOverlaps() (why string) {
	switch {
	case !c.Scenario.witnessed || !slices.ContainsFunc(c.Scenario.Faults, overlapsLeaders):
		return ""
	case c.Scenario.inSite():
		why = "their delays assume a network without latency"
	case onlyCuts(c.Network):
		why = "they delay traffic, which needs /dev/net/tun"
	default:
		return ""
	}
	c.Scenario.Faults = slices.DeleteFunc(slices.Clone(c.Scenario.Faults), overlapsLeaders)
	return why
}

// onlyCuts reports whether this machine's network of the given kind can do no more than cut links.
func onlyCuts(kind switchnet.Kind) bool {
	n, err := switchnet.Open(kind, []string{"a", "b"}, 0)
	if err != nil {
		return false // openHosts reports it
	}
	defer func() { _ = n.Close() }()
	return !n.Shapes()
}
