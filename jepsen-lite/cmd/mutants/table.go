package main

import (
	"fmt"
	"os"
	"text/tabwriter"

	"github.com/berth/berth/jepsen-lite/internal/mutants"
)

// verdict describes how the mutant was detected.
func (r *result) verdict() string {
	if r.checker == "" {
		return fmt.Sprintf("survived %d seeds", r.seed)
	}
	if r.checker == r.Test {
		return r.Test
	}
	if r.checker == "run" && r.Refusal != "" {
		return fmt.Sprintf("run, seed %d: a server exited with %q", r.seed, r.Refusal)
	}
	return fmt.Sprintf("%s, seed %d", r.checker, r.seed)
}

func printTable(rows []result) error {
	table := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0)
	_, _ = fmt.Fprintln(table, "MUTANT\tSCENARIO\tFOUND BY\tSECONDS\tWHY")
	for i := range rows {
		r := &rows[i]
		_, _ = fmt.Fprintf(table, "%s\t%s\t%s\t%.0f\t%s\n", r.Name, r.Scenario, r.verdict(), r.took.Seconds(), r.why)
	}
	return table.Flush()
}

// allMutants returns the control, followed by every mutant.
func allMutants() []mutants.Mutant { return append([]mutants.Mutant{control}, mutants.All()...) }
