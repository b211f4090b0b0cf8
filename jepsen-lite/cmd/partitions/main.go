// Command partitions runs the partition test that this machine allows: berth fault run partitions, or
// else the simulator's partitions. Both print the path of a report. Run it in the module's root
// directory.
//
// It falls back only if the scenario cannot be run here. A run on real processes that fails, or that is
// too slow to judge, fails the command.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/berth/berth/internal/scratch"
	"github.com/berth/berth/jepsen-lite/internal/faultrun"
	"github.com/berth/berth/jepsen-lite/internal/mutants"
)

// exitInterrupted is the exit status after Ctrl-C.
const exitInterrupted = 130

func main() {
	var t partitionTest
	flag.StringVar(&t.store, "store", ".ci/faults", "directory in which to create the run directory")
	flag.Uint64Var(&t.seed, "seed", 0, "seed for the faults; 0 picks a new one")
	mutant := flag.String("mutant", "", "test this mutant from package mutants instead of the unmodified code")
	flag.Parse()
	if t.seed == 0 {
		t.seed = 1 + rand.Uint64N(1_000_000)
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, cancel) // a second signal kills the process immediately
	switch err := t.run(ctx, *mutant); {
	case ctx.Err() != nil:
		fmt.Fprintln(os.Stderr, "partitions: interrupted")
		os.Exit(exitInterrupted)
	case err != nil:
		fmt.Fprintln(os.Stderr, "partitions:", err)
		os.Exit(1)
	}
}

// partitionTest holds the settings of one test.
type partitionTest struct {
	store    string
	seed     uint64
	mutant   mutants.Mutant // the zero value is the unmodified code
	buildDir string
}

func (t *partitionTest) run(ctx context.Context, mutant string) (err error) {
	if mutant != "" {
		all := mutants.All()
		i := slices.IndexFunc(all, func(m mutants.Mutant) bool { return m.Name == mutant })
		if i < 0 {
			return fmt.Errorf("unknown mutant %q: see jepsen-lite/internal/mutants", mutant)
		}
		t.mutant = all[i]
		fmt.Printf("Building berth with a bug: %s.\n", t.mutant.About)
	}
	if t.buildDir, err = scratch.New("", "berth-partitions"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(t.buildDir)) }()

	result, err := t.runProcesses(ctx)
	switch {
	case err != nil:
		return err
	case result.Verdict == faultrun.Unavailable:
		fmt.Println("\nThis machine cannot partition real processes. Running the simulator's partitions instead.")
		return t.simulate(ctx)
	case result.Verdict != faultrun.Passed:
		return errors.New(result.Verdict)
	}
	fmt.Println("report:", result.Report)
	return nil
}

func (t *partitionTest) runProcesses(ctx context.Context) (*faultrun.Result, error) {
	// The binary stays, because the run prints commands that name it.
	binary, err := filepath.Abs("bin/berth")
	if err != nil {
		return nil, err
	}
	args := []string{"partitions", "--seed", fmt.Sprint(t.seed), "--store", t.store}
	if t.mutant.Name != "" {
		binary += "-" + t.mutant.Name
		args = append(args, "--binary", binary, "--mutant", t.mutant.Name)
	}
	if err := os.MkdirAll(filepath.Dir(binary), 0o755); err != nil {
		return nil, err
	}
	if err := t.mutant.Build(ctx, ".", binary); err != nil {
		return nil, err
	}
	return faultrun.Run(ctx, binary, os.Stderr, args...)
}

// simulate uses a plain test binary, as make test does. The deterministic build of make sim would
// compile everything again, with a patched runtime.
func (t *partitionTest) simulate(ctx context.Context) error {
	binary := filepath.Join(t.buildDir, "sim.test")
	t.mutant.Package = "jepsen-lite/internal/sim"
	if err := t.mutant.BuildTest(ctx, ".", binary); err != nil {
		return err
	}
	c := exec.CommandContext(ctx, binary, "-test.run", "^TestPartitions$", "-test.cpu", "1", "-partitions", t.store)
	c.Env = append(os.Environ(), fmt.Sprint("TEST_SEED=", t.seed))
	c.Stdout, c.Stderr = os.Stdout, os.Stderr
	if err := c.Run(); err != nil {
		return fmt.Errorf("the simulation failed: %w", err)
	}
	return nil
}
