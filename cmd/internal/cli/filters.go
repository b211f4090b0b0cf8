package cli

import (
	"cmp"
	"slices"

	"github.com/spf13/pflag"
)

// checkFilters returns a usage error for the first [Filter] that is empty or repeated. An unset shell
// variable makes a filter empty, and the command would select everything, perhaps as the input of berth
// remove. An empty BERTH_ variable is the usual way to unset one, so it is allowed.
func checkFilters(flags *pflag.FlagSet, fromEnvironment []*pflag.Flag) (err error) {
	flags.Visit(func(f *pflag.Flag) {
		v, ok := f.Value.(*lenientValue)
		if ok && v.has(Filter) && !slices.Contains(fromEnvironment, f) {
			err = cmp.Or(err, checkFilter(v))
		}
	})
	return err
}

func checkFilter(v *lenientValue) error {
	values := []string{v.String()}
	if list, isList := v.Value.(pflag.SliceValue); isList {
		values = list.GetSlice()
	} else if v.times > 1 {
		return Usagef("--%s is repeated: run the command once for each value", v.flag.Name)
	}
	if len(values) == 0 || slices.Contains(values, "") {
		return Usagef("--%s is empty: omit it to select everything", v.flag.Name)
	}
	return nil
}
