// Package longtest keeps long searches out of ordinary test runs. `make test-long` sets TEST_LONG=1,
// which runs them at full length.
//
// A test that repeats a check takes its number of rounds from [Rounds], and must pass with either
// number. A test that has no useful short form calls [Skip].
package longtest

import (
	"os"
	"testing"

	"github.com/berth/berth/internal/underrace"
)

// Env is the environment entry that selects long tests.
const Env = "TEST_LONG=1"

var selected = os.Getenv("TEST_LONG") == "1"

// Full reports whether tests run all their rounds. They never do under the race detector, which
// finds races from the order of events, and sees that order in the first rounds as well as in the last.
func Full() bool { return selected && !underrace.On }

// Selected is like [Full], but also holds under the race detector. It suits a table whose rows run different code.
func Selected() bool { return selected }

// Skip skips a test unless long tests are selected.
func Skip(t testing.TB) {
	t.Helper()
	if !selected {
		t.Skip("a long test; set " + Env + " to run it")
	}
}

// Rounds returns the number of rounds or seeds for a test: all if [Full], and otherwise few.
func Rounds(all, few int) int {
	if Full() {
		return all
	}
	return few
}
