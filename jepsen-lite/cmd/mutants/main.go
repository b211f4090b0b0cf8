// Command mutants checks that the fault tests detect bugs. It builds each mutant in package
// jepsen-lite/internal/mutants and runs the simulation, a scenario or a test until one of the mutant's
// checkers reports a violation. It then prints how each mutant was detected. It fails if a mutant
// survives without a documented reason, or if a checker reports a violation in the unmodified code.
//
// With -runs, it measures instead how often scenarios on real processes detect their mutants.
//
// Run it in the module's root directory.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/berth/berth/internal/scratch"
	"github.com/berth/berth/jepsen-lite/internal/mutants"
)

func main() {
	var h search
	flag.StringVar(&h.store, "store", "berth-faults", "directory in which to create the run directories")
	flag.Uint64Var(&h.seeds, "seeds", 3, "maximum number of seeds for a scenario on real processes")
	flag.Uint64Var(&h.simulated, "simulated", 0, "maximum number of simulation seeds; 0 uses each mutant's own limit")
	flag.IntVar(&h.sample, "sample", 0,
		"test at most this many mutants, chosen by the time of day from those that this machine must detect; 0 tests all")
	table := flag.String("table", "", "seed file to read; each mutant starts with its recorded seed")
	only := flag.String("only", "", "comma-separated mutants to test; none is the unmodified code")
	scenario := flag.String("scenario", "", "scenario to run, or sim; empty uses each mutant's own")
	write := flag.String("write", "", "seed file to update with the seeds that detect the mutants")
	flag.IntVar(&h.runs, "runs", 0, "measure detection rates on real processes, with this many new seeds for each mutant")
	flag.IntVar(&h.atOnce, "at-once", 1, "number of concurrent runs, with -runs")
	flag.Parse()
	h.processes = canRunScenarios()
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, cancel) // a second signal kills the process immediately
	var err error
	if *table != "" {
		h.recordedSeeds, err = readSeeds(*table)
	}
	var rows []result
	if err == nil && h.runs != 0 {
		err = h.measureRates(ctx, *only, *scenario)
	} else if err == nil {
		rows, err = h.runAll(ctx, *only, *scenario)
		err = errors.Join(err, printTable(rows))
	}
	if *write != "" && rows != nil {
		err = errors.Join(err, updateSeeds(*write, rows))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

// simulation is the scenario name that selects package sim.
const simulation = "sim"

// result is the outcome of testing one mutant.
type result struct {
	mutants.Mutant
	detection
	budget uint64 // maximum number of seeds
	took   time.Duration
}

// detection describes how a mutant was detected. checker is empty if it survived.
type detection struct {
	checker, why string
	// seed is the seed that detected the mutant, or else the number of seeds tried.
	seed uint64
}

// search holds the settings and directories for testing mutants.
type search struct {
	store            string
	seeds, simulated uint64
	recordedSeeds    map[string]uint64 // simulation seed to try first, by mutant name
	sample           int               // maximum number of mutants to test; 0 for all
	runs, atOnce     int               // for detection rates: the runs of each mutant, and how many at a time
	processes        bool              // scenarios on real processes can run here
	buildDir         string            // for binaries
	dataDir          string            // for the simulated servers' files
}

// control is the unmodified code. A violation found in it would also be found in every mutant.
var control = mutants.Mutant{Name: "none", About: "no change; must pass every checker", Seeds: 48}

func (h *search) runAll(ctx context.Context, only, scenario string) (rows []result, err error) {
	if h.buildDir, err = scratch.New("", "berth-mutants"); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(h.buildDir)) }()
	if h.dataDir, err = scratch.New(scratch.InMemory(), "berth-mutants"); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(h.dataDir)) }()
	candidates, err := selectByName(h.sampleFor(allMutants(), time.Now()), only)
	if err != nil {
		return nil, err
	}
	if h.sample != 0 {
		names := make([]string, len(candidates))
		for i, m := range candidates {
			names[i] = m.Name
		}
		fmt.Fprintf(os.Stderr, "current sample: %s\n", strings.Join(names, ","))
	}
	var failures []error
	for _, m := range candidates {
		switch {
		case m.Test != "" && scenario == "":
			m.Scenario = "test " + m.Package
		case scenario == simulation, m.Scenario == "" && scenario == "":
			m.Scenario = simulation
		case scenario != "":
			m.Scenario = scenario
		}
		r, err := h.runOne(ctx, m)
		if err != nil {
			return rows, errors.Join(append(failures, err)...)
		}
		rows = append(rows, r)
		fmt.Fprintf(os.Stderr, "%s: %s\n", m.Name, r.verdict())
		switch isControl := m.Name == control.Name; {
		case isControl && r.checker != "":
			failures = append(failures, fmt.Errorf("checker %s reports a violation in the unmodified code: %s", r.checker, r.why))
		case !isControl && r.checker == "" && (m.Gap == "" || m.Test != ""):
			failures = append(failures, fmt.Errorf("%s survived", m.Name))
		}
	}
	return rows, errors.Join(failures...)
}

// selectByName returns the mutants in the comma-separated list names, or all if names is empty. An
// unknown name is an error.
func selectByName(all []mutants.Mutant, names string) ([]mutants.Mutant, error) {
	if names == "" {
		return all, nil
	}
	var list []mutants.Mutant
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(all, func(m mutants.Mutant) bool { return m.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown mutant %q", name)
		}
		list = append(list, all[i])
	}
	return list, nil
}

// canRunScenarios reports whether this machine can run every scenario that mutants use. Some need
// root and FUSE to simulate power loss.
func canRunScenarios() bool {
	_, err := os.Stat("/dev/fuse")
	return err == nil && os.Geteuid() == 0
}

// rotationsPerDay is how often the sample changes. The sample depends on the time, because a clone
// of the repository does not know which mutants were tested before.
const rotationsPerDay = 17

// sampleCount returns the number of samples of at most size mutants. It is no multiple of the prime
// rotationsPerDay, so a run at the same time every day still covers all of them.
func sampleCount(mutants, size int) int {
	n := (mutants + size - 1) / size
	if n%rotationsPerDay == 0 {
		n++
	}
	return n
}

// sampleFor returns the mutants to test at time now, or all if sampling is off. It takes every nth
// mutant, because the slow ones are adjacent in the list.
func (h *search) sampleFor(all []mutants.Mutant, now time.Time) []mutants.Mutant {
	if h.sample == 0 {
		return all
	}
	all = slices.DeleteFunc(all, func(m mutants.Mutant) bool {
		cannotRunHere := m.Scenario != "" && !h.processes
		return m.Name == control.Name || (m.Test == "" && (cannotRunHere || m.Gap != ""))
	})
	parts := sampleCount(len(all), h.sample)
	var some []mutants.Mutant
	for i := int(now.Unix() * rotationsPerDay / (24 * 60 * 60) % int64(parts)); i < len(all); i += parts {
		some = append(some, all[i])
	}
	return some
}

// runOne builds a mutant and tries to detect it.
func (h *search) runOne(ctx context.Context, m mutants.Mutant) (r result, err error) {
	r.Mutant = m
	binary := filepath.Join(h.buildDir, m.Name)
	build, tested := m.Build, strings.HasPrefix(m.Scenario, "test ")
	switch {
	case tested:
		build = m.BuildTest
	case m.Scenario == simulation:
		build = m.BuildSim
	}
	if err := build(ctx, ".", binary); err != nil {
		return r, err
	}
	defer func() { _ = os.Remove(binary) }() // binaries are large
	begin := time.Now()
	switch {
	case tested:
		r.budget = 1
		r.detection, err = runTest(ctx, &m, binary)
	case m.Scenario == simulation:
		r.budget = cmp.Or(h.simulated, m.Seeds, mutants.SeedsDefault)
		r.detection, err = h.simulate(ctx, &m, binary, r.budget)
	default:
		r.budget = h.seeds
		r.detection, err = h.runScenario(ctx, &m, binary)
	}
	r.took = time.Since(begin)
	return r, err
}
