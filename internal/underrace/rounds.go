// Package underrace reports whether tests run with the race detector, which slows them down five to
// ten times.
//
// The detector finds races from the order of events, and sees that order in the first rounds of a
// test as well as in the last. Tests therefore run fewer rounds with it. Checks that need many
// rounds, such as a tail percentile or a rare error, are covered when the same tests run without
// the detector.
package underrace

// Rounds returns the number of rounds or seeds for a test: few under the race detector, otherwise
// all.
func Rounds(all, few int) int {
	if On {
		return few
	}
	return all
}
