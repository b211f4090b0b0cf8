package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/mutants"
	"github.com/berth/berth/jepsen-lite/internal/runner"
)

// runScenario runs a mutant's scenario on real processes until the mutant is detected. An aborted
// run counts as a detection only if no checker reports a violation for any seed.
func (h *search) runScenario(ctx context.Context, m *mutants.Mutant, binary string) (f detection, err error) {
	scenario, ok := runner.Find(m.Scenario)
	if !ok {
		return f, fmt.Errorf("unknown scenario %s", m.Scenario)
	}
	if scenario.Clocks() {
		return f, fmt.Errorf("scenario %s builds its own binary with skewable clocks, and cannot run mutant %s", m.Scenario, m.Name)
	}
	duration := 10 * time.Second
	for _, rated := range ratedScenarios {
		if rated.scenario == m.Scenario {
			duration = 0 // only a whole run is sure to put the guarantee at risk
		}
	}
	var incomplete detection // the first aborted run
	for f.seed = 1; f.seed <= h.seeds; f.seed++ {
		report, err := runner.Run(ctx, runner.Config{
			Scenario: scenario, Seed: f.seed, Duration: duration, Root: h.store, Binary: binary, Command: []string{"fault"}, Mutant: m.Name,
		})
		if ctx.Err() != nil || report == nil {
			return f, errors.Join(err, context.Cause(ctx))
		}
		if err != nil {
			fmt.Fprintf(os.Stderr, "  %s, seed %d: %v\n", m.Name, f.seed, err) // a buggy cluster may abort the run
			_, isUnavailable := errors.AsType[*runner.UnavailableError](err)
			_, lacksSpace := errors.AsType[*runner.SpaceError](err)
			if isUnavailable || lacksSpace {
				return f, err
			}
			if why := matchRunError(m, err.Error()); why != "" && incomplete.checker == "" {
				incomplete = detection{checker: "run", why: why, seed: f.seed}
			}
		}
		aborted := err != nil
		if aborted && m.Name == control.Name {
			continue // an aborted run has unfinished operations
		}
		results, err := runner.Judge(report.Dir)
		switch {
		case err != nil && aborted:
			continue // its files are truncated
		case err != nil:
			f.checker, f.why = "logs", err.Error()
			return f, nil
		}
		for i := range results.Checkers {
			c := &results.Checkers[i]
			reportsAbort := aborted && c.Checker == "run"
			if c.Valid != check.False || reportsAbort {
				continue
			}
			if m.Name == control.Name || slices.Contains(m.Checkers, c.Checker) {
				f.checker, f.why = c.Checker, c.Why
				return f, nil
			}
		}
	}
	if incomplete.checker != "" {
		return incomplete, nil
	}
	f.seed--
	return f, nil
}

// matchRunError returns the line of a run's error that counts as a detection by the "run" checker:
// the first line that contains m.Refusal. It returns "" if there is none, or if m does not list
// that checker.
func matchRunError(m *mutants.Mutant, text string) string {
	if !slices.Contains(m.Checkers, "run") {
		return ""
	}
	for line := range strings.Lines(text) {
		if strings.Contains(line, m.Refusal) {
			return strings.TrimSpace(line)
		}
	}
	return ""
}
