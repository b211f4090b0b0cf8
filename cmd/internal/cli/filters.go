package cli

import (
	"fmt"
	"slices"

	"github.com/spf13/pflag"
)

// warnOfFilters warns of each [Filter] that is empty or repeated. An unset shell variable makes a filter
// empty, and the command then selects everything, perhaps as the input of berth remove.
func (a *App) warnOfFilters(flags *pflag.FlagSet, fromEnvironment []*pflag.Flag) {
	if a.Printer.Format.IsJSON() { // see Advise
		return
	}
	flags.Visit(func(f *pflag.Flag) {
		v, ok := f.Value.(*lenientValue)
		if !ok || !v.has(Filter) || slices.Contains(fromEnvironment, f) {
			return
		}
		if v.times > 1 {
			a.Warn(fmt.Sprintf("--%s is repeated, and only its last value applies: %.80q", f.Name, v.String()))
		}
		if v.String() == "" {
			a.Warn(fmt.Sprintf("--%s is empty, so it matches everything", f.Name))
		}
	})
}
