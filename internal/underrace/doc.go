// Package underrace reports whether tests run with the race detector, which slows them down five to
// ten times. A test uses it to do less work, or to build a child program with the detector too. For
// the number of rounds or seeds, use package longtest, which takes the detector into account.
//
// Like package proctest, it cannot move to internal/testing.
package underrace
