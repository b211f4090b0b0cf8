package main

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestTotals_SumsSeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the rates depend on the time that has passed
		total := totals{begin: time.Now().Add(-time.Minute)}
		total.add("    sim_test.go:56: seed 3: 2m28s of 3 servers in 3.118s, 19 faults, 2188 operations, trace 9b48\n")
		total.add("    sim_test.go:56: seed 4: 32s of 5 servers in 1m0.118s, 1 faults, 12 operations, trace 9b48\n")
		total.add("panic: seed 5 is still running after 5m0s\n")
		const want = "simulated 3m0s, 20 faults and 2200 operations in 1m0s; per minute: 0.05 h, 20 and 2200"
		if got := total.String(); !strings.HasPrefix(got, want) {
			t.Errorf("%s\nwant %s", got, want)
		}
	})
}
