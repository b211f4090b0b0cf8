package parse

import "strings"

// Enum returns the element of names that s matches, and whether there is one. An exact match has
// priority. Otherwise letter case and surrounding spaces are ignored, and "-" equals "_".
func Enum(s string, names ...string) (string, bool) {
	fold := func(s string) string { return strings.ReplaceAll(strings.TrimSpace(s), "_", "-") }
	match, found := "", false
	for _, name := range names {
		if name == s {
			return name, true
		}
		if !found && strings.EqualFold(fold(name), fold(s)) {
			match, found = name, true
		}
	}
	return match, found
}
