//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

var (
	lowRateOperations = []string{"slow syncs", "idle", "steady"}
	allOperations     = slices.Concat(rateOperations, lowRateOperations, []string{"unplaced", "failover"})
)

// comparison is one run of the benchmark.
type comparison struct {
	callers             []int
	duration            time.Duration
	rounds              int
	systems, operations string // comma-separated; empty selects all

	samples map[row][]sample
	figures figures
}

// includes reports whether the run includes a system.
func (c *comparison) includes(s contender) bool {
	if s.isEarlier() && c.systems == "" {
		return *earlier != ""
	}
	return selected(c.systems, s.name)
}

// measures reports whether the run includes one of some operations on a system.
func (c *comparison) measures(of contender, operations ...string) bool {
	return slices.ContainsFunc(operations, func(name string) bool {
		return selected(c.operations, name) && slices.Contains(of.operations, name)
	})
}

// run measures and prints all rounds. If a measurement fails, the others continue.
func (c *comparison) run(ctx context.Context) error {
	if err := cmp.Or(
		checkSelection("-operations", c.operations, allOperations),
		checkSelection("-only", c.systems, systemNames()),
	); err != nil {
		return err
	}
	included := slices.DeleteFunc(slices.Clone(systems), func(s contender) bool { return !c.includes(s) })
	if slices.ContainsFunc(included, contender.isEarlier) && !filepath.IsAbs(*earlier) {
		return fmt.Errorf("invalid -earlier %q: must be the absolute path of a berth binary", *earlier)
	}
	c.samples = map[row][]sample{}
	var failures []error
	begin := time.Now()
	for round := range c.rounds {
		// All systems take a step before the next, so that the figures of a row are close in time.
		for _, step := range c.steps() {
			for _, s := range included {
				if !c.measures(s, step.operations...) || ctx.Err() != nil {
					continue
				}
				fmt.Fprintf(os.Stderr, "%.0f s: round %d of %d: %s: %s\n",
					time.Since(begin).Seconds(), round+1, c.rounds, s.name, step.name)
				if err := step.run(ctx, s); err != nil {
					fmt.Fprintln(os.Stderr, "  failed:", err)
					failures = append(failures, fmt.Errorf("round %d: %s: %s: %w", round+1, s.name, step.name, err))
				}
			}
		}
	}
	if len(c.samples) > 0 {
		c.printRates()
		fmt.Println()
	}
	if len(c.figures.measures) > 0 {
		c.figures.print(systemNames())
	}
	return cmp.Or(errors.Join(failures...), ctx.Err())
}

// step is a part of a round that starts its own clusters.
type step struct {
	name       string
	operations []string
	run        func(context.Context, contender) error
}

func (c *comparison) steps() []step {
	return []step{
		{"closed loops", rateOperations, func(ctx context.Context, of contender) error {
			return of.start.with(ctx, slices.Max(c.callers), func(s system) error { return c.measureRates(ctx, of, s) })
		}},
		{"slow syncs", []string{"slow syncs"}, func(ctx context.Context, of contender) error {
			return measureSlowSyncs(ctx, of, c.duration, c.figures.recorder(of.name))
		}},
		{"unplaced keys", []string{"unplaced"}, c.measureUnplaced},
		{"ordinary load", []string{"idle", "steady"}, c.measureOrdinary},
		{"failover", []string{"failover"}, func(ctx context.Context, of contender) error {
			return measureFailovers(ctx, of, c.figures.recorder(of.name))
		}},
	}
}

func (c *comparison) measureOrdinary(ctx context.Context, of contender) error {
	record := c.figures.recorder(of.name)
	return of.startOrdinary.with(ctx, 1, func(s system) (err error) {
		if c.measures(of, "idle") {
			err = measureIdle(ctx, s.(ordinarySystem), record)
		}
		if err == nil && c.measures(of, "steady") {
			err = measureSteady(ctx, s.(ordinarySystem), record)
		}
		return err
	})
}
