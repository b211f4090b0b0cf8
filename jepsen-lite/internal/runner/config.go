package runner

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/jepsen-lite/internal/switchnet"
)

// Limits of a run.
const (
	DurationMin = 2 * time.Second
	DurationMax = 30 * time.Minute // the history is checked in memory
	// defaultDuration is the shortest fault phase of a run without [Config.Duration].
	defaultDuration = 15 * time.Second
	// memberTTL, sessionTTL and readLease are short, so that leases expire during a fault.
	memberTTL  = 2 * time.Second
	sessionTTL = 2 * time.Second
	readLease  = 2 * time.Second
	// clientsMax limits the number of clients, so that only a few share each identity.
	clientsMax = 64
)

// Config describes a run. A zero field selects its default.
type Config struct {
	Scenario Scenario
	// Seed determines all random choices.
	Seed uint64
	// Duration is the length of the fault phase. By default it lasts until each of the scenario's
	// faults has been injected, and at least 15s. An incident lasts that long, but at least 12s and at
	// most 5m. With [Scenario.Available] or agents, the last round of faults is completed.
	Duration time.Duration
	// Tier is 2 (processes on the loopback interface) or 3 (a network namespace for each process).
	// The default is the lowest tier that supports the scenario.
	Tier int
	// Network selects how hosts are connected in tier 3. The default is TAP devices if they are
	// available, and veth pairs otherwise.
	Network switchnet.Kind
	// Root is the directory in which the run directory is created. It is required.
	Root string
	// Binary is the path of the berth binary, and is required. A scenario with clock faults builds
	// its own from Source instead. Command holds the arguments between the binary and the test
	// subcommands "member", "locker", "asker", "service" and "disk".
	Binary  string
	Command []string
	// Source is the directory of berth's source, or empty if it is unavailable. Only scenarios with
	// clock faults need it.
	Source string
	// Members, Lockers and Askers are the numbers of member, lock holder and client processes; the
	// defaults are 3, 2 and 1. Clients is the number of clients inside the test process; the
	// default is 8. With [Scenario.Available], the defaults are no lock holder and 2 clients.
	// With agents, they are 2 members and 2 clients.
	Members, Lockers, Clients, Askers int
	// Rest is the mean delay between a client's operations. The default is 15ms, or 150ms with
	// [Scenario.Available].
	Rest time.Duration
	// Mutant names the deliberate bug in Binary, if there is one.
	Mutant string
	// Again is the command that repeats the run.
	Again string
	// Version and Commit identify the binary.
	Version, Commit string
	// Note receives progress messages. It may be nil.
	Note func(format string, args ...any)

	counters bool // the members host counters
	timers   bool // and timers
	light    bool // the members get lightFlag
	// everyFault indicates that the run must inject each of the scenario's faults.
	everyFault bool
}

func (c *Config) withDefaults() {
	number := func(n *int, v int) {
		if *n == 0 {
			*n = v
		}
	}
	if c.Scenario.hasAgents() {
		number(&c.Members, 2)
		number(&c.Clients, 2)
	}
	if c.Scenario.Available {
		c.Scenario.Faults = c.Scenario.Site.coveredFaults(c.Scenario.Faults)
		number(&c.Clients, 2)
		c.Rest = cmp.Or(c.Rest, 150*time.Millisecond)
	} else {
		number(&c.Lockers, 2)
	}
	number(&c.Members, 3)
	number(&c.Clients, 8)
	number(&c.Askers, 1)
	number(&c.Tier, c.Scenario.Tier())
	if c.Duration == 0 {
		c.everyFault = !c.Scenario.Sampled
		c.Duration = max(defaultDuration, c.timeForEveryFault()+c.witnessedTime())
	}
	if c.Rest == 0 {
		c.Rest = 15 * time.Millisecond
	}
	if c.Note == nil {
		c.Note = func(string, ...any) {}
	}
}

// Validate returns an error that lists every invalid field.
func (c Config) Validate() error {
	c.withDefaults()
	var errs []error
	fault := func(bad bool, format string, args ...any) {
		if bad {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	fault(c.Scenario.Name == "" || c.Scenario.Servers < 1 || c.Scenario.Servers > 9,
		"scenario %q has %d servers: must be between 1 and 9", c.Scenario.Name, c.Scenario.Servers)
	fault(c.Duration < DurationMin || c.Duration > DurationMax,
		"invalid --duration %v: must be between %v and %v", c.Duration, DurationMin, DurationMax)
	if least := nemesis.Certain(c.Scenario.Faults); len(c.Scenario.Faults) > 0 && !c.Scenario.inRounds() {
		fault(c.Duration < least, "invalid --duration %v: %s needs %v to be sure of at least one fault", c.Duration, c.Scenario.Name, least)
	}
	fault(c.Tier != 2 && c.Tier != 3, "invalid --tier %d: must be 2 or 3", c.Tier)
	fault(c.Tier < c.Scenario.Tier(),
		"scenario %s needs tier %d because it has network faults or a site", c.Scenario.Name, c.Scenario.Tier())
	fault(c.Network != "" && c.Network != switchnet.TAP && c.Network != switchnet.Veth,
		"invalid --network %q: must be %s or %s", c.Network, switchnet.TAP, switchnet.Veth)
	fault(c.Scenario.Available && !c.Scenario.inSite(), "scenario %s needs a site", c.Scenario.Name)
	hasNoFaults := c.Scenario.Available && len(c.Scenario.Faults) == 0
	fault(hasNoFaults, "the availability rule covers no fault of %s in site %s", c.Scenario.Name, c.Scenario.Site.Name)
	fault(c.Root == "", "the root directory for runs is required")
	fault(c.Binary == "", "the binary is required")
	fault(c.Members < 1 || c.Members > 9, "%d members: must be between 1 and 9", c.Members)
	fault(c.Lockers < 0 || c.Lockers > 9, "%d lock holders: must be at most 9", c.Lockers)
	fault(c.Scenario.Unfenced && c.Lockers < 2,
		"%d lock holders: %s needs two, one that loses a lock and one that acquires it", c.Lockers, c.Scenario.Name)
	fault(c.Askers < 1 || c.Askers > 3, "%d client processes: must be between 1 and 3", c.Askers)
	fault(c.Clients < 1 || c.Clients > clientsMax, "invalid --clients %d: must be between 1 and %d", c.Clients, clientsMax)
	return errors.Join(errs...)
}

// UnavailableError indicates that the machine or the user does not meet a requirement of the run.
type UnavailableError struct{ Err error }

// Error names the requirement.
func (e *UnavailableError) Error() string { return "it cannot be run here: " + e.Err.Error() }

// Unwrap returns the reason.
func (e *UnavailableError) Unwrap() error { return e.Err }
