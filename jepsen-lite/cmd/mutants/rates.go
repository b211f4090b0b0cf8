package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"

	"golang.org/x/sync/errgroup"

	"github.com/berth/berth/internal/scratch"
	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/faultrun"
	"github.com/berth/berth/jepsen-lite/internal/mutants"
)

// This file measures how often a scenario, run as a user would, detects the bugs that it exists for.

var ratedScenarios = []struct{ scenario, mutants string }{
	{"partitions", "none,lease-never-ends,barrier-ignores-holders,early-expiry,sessions-expire-early"},
	{"split-brain", "none,probe-always-succeeds,batch-reads-local-view"},
}

// detectedPercentMin is the share of the runs that must detect a mutant.
const detectedPercentMin = 90

// rate counts the runs of one mutant in one scenario. A run that fails without a violation from one
// of the mutant's checkers has neither passed nor detected it.
type rate struct {
	mutant                 mutants.Mutant
	scenario               string
	runs, passed, detected int
	longest                float64 // seconds
}

// selectRates returns the measurements for the given mutants and scenario, either of which may be
// empty. If both are given, they need not be in ratedScenarios.
func selectRates(only, scenario string) (rates []*rate, err error) {
	wanted, err := selectByName(allMutants(), only)
	if err != nil {
		return nil, err
	}
	for _, m := range wanted {
		if only != "" && scenario != "" {
			rates = append(rates, &rate{mutant: m, scenario: scenario})
			continue
		}
		before := len(rates)
		for _, s := range ratedScenarios {
			selected := scenario == "" || scenario == s.scenario
			if selected && slices.Contains(strings.Split(s.mutants, ","), m.Name) {
				rates = append(rates, &rate{mutant: m, scenario: s.scenario})
			}
		}
		if only != "" && len(rates) == before {
			return nil, fmt.Errorf("name a scenario in which to measure %s", m.Name)
		}
	}
	if len(rates) == 0 {
		return nil, fmt.Errorf("name the mutants to measure in %s", scenario)
	}
	return rates, nil
}

// add counts a run, and describes its outcome.
func (r *rate) add(run *faultrun.Result) string {
	r.runs++
	r.longest = max(r.longest, run.Seconds)
	if run.Verdict == faultrun.Passed {
		r.passed++
		return run.Verdict
	}
	for _, c := range run.Checkers {
		if c.Valid == check.False && slices.Contains(r.mutant.Checkers, c.Checker) {
			r.detected++
			return "detected by " + c.Checker
		}
	}
	return run.Verdict + ": " + run.Why
}

// check returns an error if a mutant was detected too rarely, or the control did not always pass.
func (r *rate) check() error {
	switch isControl := r.mutant.Name == control.Name; {
	case isControl && r.passed < r.runs:
		return fmt.Errorf("the unmodified code passed only %d of %d runs of %s", r.passed, r.runs, r.scenario)
	case !isControl && 100*r.detected < detectedPercentMin*r.runs:
		return fmt.Errorf("%s detected %s in only %d of %d runs", r.scenario, r.mutant.Name, r.detected, r.runs)
	}
	return nil
}

// measureRates runs each selected mutant with new seeds, and prints the rates.
func (h *search) measureRates(ctx context.Context, only, scenario string) (err error) {
	if h.runs < 1 || h.atOnce < 1 {
		return fmt.Errorf("invalid -runs %d or -at-once %d: both must be positive", h.runs, h.atOnce)
	}
	rates, err := selectRates(only, scenario)
	if err != nil {
		return err
	}
	if h.buildDir, err = scratch.New("", "berth-mutants"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(h.buildDir)) }()
	for _, r := range rates { // before the first run, which a build would slow down
		fmt.Fprintf(os.Stderr, "building %s for %s\n", r.mutant.Name, r.scenario)
		if err := r.mutant.Build(ctx, ".", filepath.Join(h.buildDir, r.mutant.Name)); err != nil {
			return err
		}
	}
	errs := []error{h.runRounds(ctx, rates), printRates(rates)}
	for _, r := range rates {
		errs = append(errs, r.check())
	}
	return errors.Join(errs...)
}

// runRounds gives each rate one run in each round, so that an interrupted measurement covers them all.
func (h *search) runRounds(ctx context.Context, rates []*rate) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(h.atOnce)
	var mu sync.Mutex
	firstSeed := 1 + rand.IntN(1_000_000)
	for i, r := range slices.Repeat(rates, h.runs) {
		group.Go(func() error {
			seed := fmt.Sprint(firstSeed + i)
			args := []string{r.scenario, "--seed", seed, "--store", h.store}
			if r.mutant.Name != control.Name {
				args = append(args, "--mutant", r.mutant.Name)
			}
			run, err := faultrun.Run(ctx, filepath.Join(h.buildDir, r.mutant.Name), io.Discard, args...)
			if err != nil {
				return err
			}
			if run.Verdict == faultrun.Unavailable {
				return fmt.Errorf("%s %s: %s", r.scenario, run.Verdict, run.Why)
			}
			mu.Lock()
			defer mu.Unlock()
			fmt.Fprintf(os.Stderr, "%s, %s, seed %s, %.0f s: %s\n", r.scenario, r.mutant.Name, seed, run.Seconds, r.add(run))
			return nil
		})
	}
	return group.Wait()
}

func printRates(rates []*rate) error {
	table := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0)
	_, _ = fmt.Fprintln(table, "MUTANT\tSCENARIO\tRUNS\tDETECTED\tPASSED\tLONGEST")
	for _, r := range rates {
		_, _ = fmt.Fprintf(table, "%s\t%s\t%d\t%d\t%d\t%.0f s\n", r.mutant.Name, r.scenario, r.runs, r.detected, r.passed, r.longest)
	}
	return table.Flush()
}
