package main

import (
	"fmt"
	"os"
	"text/tabwriter"

	"github.com/berth/berth/jepsen-lite/mutants"
)

// verdict is how the mutant was found, in words.
func (r *row) verdict() string {
	if r.checker == "" {
		return fmt.Sprintf("not by %d seeds", r.seed)
	}
	if r.checker == r.Test {
		return r.Test
	}
	if r.checker == "run" && r.Refusal != "" {
		return fmt.Sprintf("run, seed %d: a server ends, and says %q", r.seed, r.Refusal)
	}
	return fmt.Sprintf("%s, seed %d", r.checker, r.seed)
}

func printTable(rows []row) error {
	table := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0)
	_, _ = fmt.Fprintln(table, "MUTANT\tSCENARIO\tFOUND BY\tSECONDS\tWHY")
	for i := range rows {
		r := &rows[i]
		_, _ = fmt.Fprintf(table, "%s\t%s\t%s\t%.0f\t%s\n", r.Name, r.Scenario, r.verdict(), r.took.Seconds(), r.why)
	}
	return table.Flush()
}

// everyone is the berth without a fault, and all mutants.
func everyone() []mutants.Mutant { return append([]mutants.Mutant{unbroken}, mutants.All()...) }
