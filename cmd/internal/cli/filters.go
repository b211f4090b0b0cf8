package cli

import (
	"fmt"
	"slices"

	"github.com/spf13/pflag"
)

// warnOfFilters warns of each [Filter] that is empty or repeated. An unset shell variable makes a filter
// empty, and the command then selects everything, perhaps as the input of berth remove.
func (a *App) warnOfFilters(flags *pflag.FlagSet, fromEnvironment []*pflag.Flag) {
	flags.Visit(func(f *pflag.Flag) {
		v, ok := f.Value.(*lenientValue)
		if !ok || !v.has(Filter) || slices.Contains(fromEnvironment, f) {
			return
		}
		if v.times > 1 {
			a.warnBeforeRun(fmt.Sprintf("--%s is repeated, and only its last value applies: %.80q", f.Name, v.String()))
		}
		if v.String() == "" {
			a.warnBeforeRun(fmt.Sprintf("--%s is empty, so it matches everything", f.Name))
		}
	})
}

// warnBeforeRun prints a warning or, if the output is JSON, holds it until the command has succeeded.
// Scripts parse the standard error of a failed command as one document.
func (a *App) warnBeforeRun(text string) {
	switch {
	case !a.Printer.Format.IsJSON():
		a.Warn(text)
	case !a.MergesErrIntoJSON():
		a.heldWarnings = append(a.heldWarnings, text)
	}
}
