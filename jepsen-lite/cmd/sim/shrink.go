package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/berth/berth/jepsen-lite/internal/sim"
)

// minimize omits as many of n faults as it can while the run still fails. out lists the faults that
// are already omitted. It tries to omit all faults, then halves, quarters, and finally single
// faults. It returns the sorted indexes of the omitted faults.
func minimize(n int, out []int, fails func(out []int) bool) []int {
	for size := n; size > 0; size /= 2 {
		for from := 0; from < n; from += size {
			try := slices.Clone(out)
			for i := from; i < min(from+size, n); i++ {
				if !slices.Contains(out, i) {
					try = append(try, i)
				}
			}
			slices.Sort(try)
			if len(try) > len(out) && fails(try) {
				out = try
			}
		}
	}
	return out
}

// shrink minimizes a failing seed, and prints the remaining faults and the command that reproduces
// the failure. It stops if the machine lacks a resource.
func (r *seedRunner) shrink(ctx context.Context, seed uint64) error {
	plan := sim.PlanOf(seed).Until(r.until)
	out, err := parseIndexes(r.drop)
	if err != nil {
		return err
	}
	var skipped error
	out = minimize(len(plan.Faults), out, func(out []int) bool {
		if skipped != nil || ctx.Err() != nil {
			return false
		}
		_, ok, err := r.runSeed(ctx, seed, formatIndexes(out))
		skipped = err
		return !ok && err == nil && ctx.Err() == nil
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if skipped != nil {
		return fmt.Errorf("cannot shrink seed %d here: %w", seed, skipped)
	}
	fmt.Printf("seed %d fails with %d of its %d faults:\n", seed, len(plan.Faults)-len(out), len(plan.Faults))
	for i, f := range plan.Faults {
		if !slices.Contains(out, i) {
			fmt.Println(" ", f)
		}
	}
	again := fmt.Sprintf("make sim SEEDS=1 FIRST=%d DROP=%s", seed, formatIndexes(out))
	if r.until > 0 {
		again += fmt.Sprint(" UNTIL=", r.until)
	}
	if r.mutant != "" {
		again += " MUTANT=" + r.mutant
	}
	fmt.Println(again)
	return nil
}

// parseIndexes parses a comma-separated list of integers, which may be empty.
func parseIndexes(s string) (out []int, err error) {
	for part := range strings.SplitSeq(s, ",") {
		if s == "" {
			break
		}
		n, err := strconv.Atoi(part)
		if err != nil {
			return nil, fmt.Errorf("-drop: %w", err)
		}
		out = append(out, n)
	}
	return out, nil
}

// formatIndexes is the inverse of parseIndexes.
func formatIndexes(numbers []int) string {
	var parts []string
	for _, n := range numbers {
		parts = append(parts, strconv.Itoa(n))
	}
	return strings.Join(parts, ",")
}
