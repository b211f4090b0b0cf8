package cli

import (
	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/output"
)

const (
	// printsCSV is the annotation that [AllowCSV] sets, and csvCommands names the commands that have it.
	printsCSV   = "berth_prints_csv"
	csvCommands = "count, list, lookup and member list"
)

// The help about -o csv, for commands whose rows have no identity and for those whose rows have one.
const (
	CSVHelp = `With -o csv, a cell that starts with =, +, - or @ gets an apostrophe before it, so that a spreadsheet
does not run it as a formula. JSON has the exact values.`
	IdentityCSVHelp = `With -o csv, a key appears only after its kind, as in cart/=1+2. A spreadsheet therefore does not run
it as a formula, and --stdin reads it back unchanged. Another cell that starts with =, +, - or @ gets
an apostrophe before it. JSON has the exact keys and values, each in its own field.`
)

// AllowCSV lets a command accept -o csv, and appends help to c.Long, which must be set already.
func AllowCSV(c *cobra.Command, help string) {
	if c.Annotations == nil {
		c.Annotations = map[string]string{}
	}
	c.Annotations[printsCSV] = "true"
	c.Long += "\n\n" + help
}

// checkFormat rejects a format that the command cannot print, before the command changes anything.
func (a *App) checkFormat(c *cobra.Command) error {
	if a.Printer.Format == output.CSV && c.Annotations[printsCSV] == "" {
		return Usagef("invalid --output csv: only %s print CSV; use table, json or jsonl", csvCommands)
	}
	return nil
}
