package faultcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/berth/berth/cmd/internal/localcluster"
	"github.com/berth/berth/internal/child"
	jepsenlite "github.com/berth/berth/jepsen-lite"
)

// parallelRunsMax bounds --at-once. Each run has about a dozen processes.
const parallelRunsMax = 16

// stopTimeout is how long an interrupted subprocess may take to exit before it is killed.
const stopTimeout = 30 * time.Second

// runParallel runs scenarios concurrently in subprocesses, and prints the log of each when it
// finishes. The results are in the same order as the scenarios.
func (f *runCmd) runParallel(ctx context.Context, scenarios []jepsenlite.Scenario) []runResult {
	if f.config.Source != "" && slices.ContainsFunc(scenarios, func(s jepsenlite.Scenario) bool { return s.Clocks() }) {
		f.Logf("building berth with skewable clocks; the first build takes a minute or two")
		_ = jepsenlite.WarmBuildCache(ctx, f.config.Source) // the runs that need it report the error
	}
	results := make([]runResult, len(scenarios))
	var mu sync.Mutex // serializes the printing of logs
	schedule(scenarios, f.parallel, func(i int) {
		if ctx.Err() != nil {
			return
		}
		var log string
		results[i], log = f.runInSubprocess(ctx, scenarios[i])
		mu.Lock()
		defer mu.Unlock()
		_, _ = fmt.Fprint(f.Err, log)
	})
	var ran []runResult
	for i := range results {
		if results[i].Scenario != "" {
			ran = append(ran, results[i])
		}
	}
	return ran
}

// schedule calls run with the index of each scenario, at most parallel at a time. Scenarios that
// judge times come last, and run alone.
func schedule(scenarios []jepsenlite.Scenario, parallel int, run func(i int)) {
	var shared, exclusive []int
	for i, s := range scenarios {
		if s.Exclusive() {
			exclusive = append(exclusive, i)
		} else {
			shared = append(shared, i)
		}
	}
	runAll := func(indexes []int, limit int) {
		var group errgroup.Group
		group.SetLimit(limit)
		for _, i := range indexes {
			group.Go(func() error { run(i); return nil })
		}
		_ = group.Wait() // no function returns an error
	}
	runAll(shared, parallel)
	runAll(exclusive, 1)
}

// runInSubprocess runs a scenario in a subprocess and returns its result and its log. If the
// subprocess prints no result, for example because it was killed, the run has failed.
func (f *runCmd) runInSubprocess(ctx context.Context, s jepsenlite.Scenario) (r runResult, log string) {
	runtime.LockOSThread() // Linux kills the subprocess when the thread that started it exits
	defer runtime.UnlockOSThread()
	c, begin := f.configFor(s), time.Now()
	lost := func(err error) runResult {
		return runResult{
			Scenario: s.Label(),
			Seed:     c.Seed,
			Tier:     c.Tier,
			Verdict:  verdictFailed,
			Why:      fmt.Sprintf("subprocess reported no result: %v", err),
			Seconds:  time.Since(begin).Seconds(),
			Again:    f.replayCommand(c),
		}
	}
	program, err := os.Executable()
	if err != nil {
		return lost(err), ""
	}
	var stdout, stderr bytes.Buffer
	p := exec.CommandContext(ctx, program, append(f.arguments(c), "--store", c.Root, "-o", "json")...)
	p.Stdout, p.Stderr, p.SysProcAttr, p.Env = &stdout, &stderr, child.Attributes(), child.Environment()
	p.Cancel, p.WaitDelay = func() error { return p.Process.Signal(os.Interrupt) }, stopTimeout
	runErr := p.Run()
	var out runResults
	if err := json.Unmarshal(stdout.Bytes(), &out); err != nil || len(out.Runs) != 1 {
		if ctx.Err() != nil {
			return r, stderr.String() // interrupted before it printed a result
		}
		return lost(errors.Join(runErr, err)), stderr.String()
	}
	// drop the subprocess's summary of its single run
	log, _, _ = strings.Cut(stderr.String(), "\n\n"+passedSummary(out.Runs))
	return out.Runs[0], log + "\n"
}

// replayCommand returns the command line that repeats a run.
func (f *runCmd) replayCommand(c jepsenlite.Config) string {
	return localcluster.Command(append([]string{"berth"}, f.arguments(c)...))
}

// arguments returns the arguments that repeat a run, except for --store.
func (f *runCmd) arguments(c jepsenlite.Config) []string {
	args := []string{"fault", "run", c.Scenario.Name, "--seed", fmt.Sprint(c.Seed)}
	if c.Duration != 0 {
		args = append(args, "--duration", c.Duration.String())
	}
	args = append(args, "--tier", fmt.Sprint(c.Tier))
	if site := c.Scenario.Site.Name; site != "" {
		args = append(args, "--site", site, "--cluster-size", fmt.Sprint(c.Scenario.Servers))
	}
	if f.customBinary {
		args = append(args, "--binary", c.Binary)
	}
	if c.Network != "" {
		args = append(args, "--network", string(c.Network))
	}
	if c.Mutant != "" {
		args = append(args, "--mutant", c.Mutant)
	}
	if c.Clients != 0 {
		args = append(args, "--clients", fmt.Sprint(c.Clients))
	}
	return args
}
