// Package testseed gives randomized tests their seed.
//
// The Makefile sets the environment variable TEST_SEED to a number derived from the commit. The
// same commit therefore always runs the same cases, and each new commit runs different ones. If the
// variable is not set, as in a plain go test, the seed is random. A test that fails logs its seed.
package testseed

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// Get returns the value of TEST_SEED, or a random seed if the variable is not set.
func Get(t testing.TB) uint64 {
	t.Helper()
	seed := uint64(rand.Uint32())
	if text := os.Getenv("TEST_SEED"); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("invalid TEST_SEED %q: must be a non-negative decimal integer", text)
		}
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("to repeat this test, set TEST_SEED=%d", seed)
		}
	})
	return seed
}
