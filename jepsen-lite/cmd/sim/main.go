// Command sim runs seeds of package jepsen-lite/internal/sim deterministically, each in its own process. It
// shrinks a failing seed by rerunning it with fewer faults for as long as it still fails, and
// prints the remaining faults and the command that reproduces the failure. Run it in the module's
// root directory.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/berth/berth/internal/scratch"
	"github.com/berth/berth/jepsen-lite/internal/mutants"
	"github.com/berth/berth/jepsen-lite/internal/procs"
	"github.com/berth/berth/jepsen-lite/internal/sim"
)

func main() {
	seeds := flag.Uint64("seeds", 20, "number of seeds to run")
	first := flag.Uint64("first", 0, "first seed; 0 picks a new one and prints it")
	jobs := flag.Int("jobs", 2, "number of seeds to run concurrently")
	drop := flag.String("drop", "", "comma-separated indexes of the faults to omit")
	until := flag.Duration("until", 0, "length of the fault phase before the closing scene; 0 runs the whole plan")
	lasts := flag.Duration("for", 0, "stop starting seeds after this long; 0 means no limit")
	mutant := flag.String("mutant", "", "run this mutant from package mutants instead of the unmodified code")
	store := flag.String("store", ".ci/faults", "directory in which to save the history and report of each failing seed")
	flag.Parse()
	if *first == 0 {
		*first = uint64(time.Now().UnixMicro())
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, cancel) // a second signal kills the process immediately
	runner := &seedRunner{drop: *drop, mutant: *mutant, until: *until, timeBudget: *lasts, store: *store, build: build}
	switch err := runner.runAll(ctx, *first, *seeds, *jobs); {
	case ctx.Err() != nil:
		fmt.Fprintln(os.Stderr, "sim: interrupted")
		os.Exit(exitInterrupted)
	case err != nil:
		fmt.Fprintln(os.Stderr, "sim:", err)
		os.Exit(1)
	}
}

// exitInterrupted is the exit status after Ctrl-C.
const exitInterrupted = 130

var (
	// errFailed indicates that at least one seed failed.
	errFailed = errors.New("a guarantee was violated")
	// errCannotRun indicates that the machine lacked a resource.
	errCannotRun = errors.New("cannot be run here")
)

// seedRunner builds the simulation and runs seeds.
type seedRunner struct {
	drop, mutant      string
	until, timeBudget time.Duration
	build             func(ctx context.Context, mutant, output string) error
	program           string // path of the simulation binary
	dataDir           string // for the simulated servers' files
	store             string // for the run directories of failing seeds; empty to keep none
}

// runAll runs seeds and shrinks those that fail. A seed that the machine could not run does not
// count as failed, but causes an error. runAll removes its temporary files, even if ctx is
// canceled.
func (r *seedRunner) runAll(ctx context.Context, first, seeds uint64, jobs int) (err error) {
	dir, err := scratch.New("", "berth-sim")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if r.dataDir, err = scratch.New(scratch.InMemory(), "berth-sim"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.dataDir)) }()
	r.program = filepath.Join(dir, "sim.test")
	fmt.Printf("running %d seeds starting at %d; the first build takes a few minutes\n", seeds, first)
	if err := r.build(ctx, r.mutant, r.program); err != nil {
		return err
	}
	var (
		all     sync.WaitGroup
		mu      sync.Mutex
		failed  []uint64
		skipped int // seeds that could not run
		total   = totals{begin: time.Now()}
		slots   = make(chan struct{}, max(1, jobs))
		started uint64
		ran     int // seeds that were not interrupted
	)
	for ; started < seeds && ctx.Err() == nil; started++ {
		slots <- struct{}{}
		if r.timeBudget > 0 && started > 0 && time.Since(total.begin) >= r.timeBudget {
			fmt.Printf("skipping %d seeds: the time limit has passed\n", seeds-started)
			break
		}
		seed := first + started
		all.Go(func() {
			defer func() { <-slots }()
			out, ok, err := r.runSeed(ctx, seed, r.drop)
			if ctx.Err() != nil {
				return // interrupted
			}
			mu.Lock()
			defer mu.Unlock()
			ran++
			if err != nil {
				fmt.Printf("seed %d cannot be run here: %v\n", seed, err)
				skipped++
				return
			}
			fmt.Print(summary(out, ok))
			total.add(out)
			if !ok {
				failed = append(failed, seed)
			}
		})
	}
	all.Wait()
	fmt.Printf("%v\n%d of %d seeds failed\n", &total, len(failed), ran)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	var errs []error
	if failed != nil {
		errs = append(errs, errFailed)
	}
	if skipped > 0 {
		errs = append(errs, fmt.Errorf("%d of %d seeds %w", skipped, ran, errCannotRun))
	}
	for _, seed := range failed {
		if err := r.shrink(ctx, seed); err != nil {
			errs = append(errs, err)
			break
		}
	}
	return errors.Join(errs...)
}

// build builds the simulation binary, with the named mutant unless the name is empty.
func build(ctx context.Context, mutant, output string) error {
	if mutant == "" {
		return sim.Build(ctx, ".", output)
	}
	for _, m := range mutants.All() {
		if m.Name == mutant {
			return m.BuildSim(ctx, ".", output)
		}
	}
	return fmt.Errorf("unknown mutant %s", mutant)
}

// summary returns the summary line of a seed that passed, or the whole output of one that failed.
func summary(out string, ok bool) string {
	if !ok {
		return out
	}
	return regexp.MustCompile(`seed .*\n`).FindString(out)
}

// runSeed runs a seed without the faults in drop. An error means that the seed neither passed nor
// failed, because the machine lacked a resource or the binary ran no seed.
func (r *seedRunner) runSeed(ctx context.Context, seed uint64, drop string) (out string, ok bool, err error) {
	if err := r.checkSpace(); err != nil {
		return "", false, err
	}
	files, err := os.MkdirTemp(r.dataDir, "seed-")
	if err != nil {
		return "", false, err
	}
	defer func() { _ = os.RemoveAll(files) }() // a killed seed does not clean up
	c := exec.CommandContext(ctx, r.program, sim.Arguments(seed, drop, r.until)...)
	c.Env = append(os.Environ(), "TMPDIR="+files)
	b, failed := procs.CombinedOutput(c)
	if err = sim.MachineError(string(b), failed); err == nil && failed != nil {
		err = r.checkSpace() // servers may not report a full disk
	} else if err == nil && !summaryLine.Match(b) {
		err = errors.New("the process exited successfully without running a seed")
	}
	out = string(b)
	if err == nil && failed != nil && drop == r.drop && r.store != "" { // not while shrinking
		out += r.saveFailure(seed, files, out)
	}
	return out, failed == nil, err
}

// minFreeBytes is the free space required for the seeds' files. Each seed writes a few MB.
const minFreeBytes = 64 << 20

// checkSpace returns an error if the data directory is missing or has less than minFreeBytes free.
func (r *seedRunner) checkSpace() error {
	var fs unix.Statfs_t
	if err := unix.Statfs(r.dataDir, &fs); err != nil {
		return &os.PathError{Op: "statfs", Path: r.dataDir, Err: err}
	}
	if free := uint64(fs.Bavail) * uint64(fs.Bsize); free < minFreeBytes {
		return fmt.Errorf("%d MiB free in %s, need %d", free>>20, r.dataDir, minFreeBytes>>20)
	}
	return nil
}
