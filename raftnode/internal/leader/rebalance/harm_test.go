package rebalance

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
)

// workloads is the number of seeds, from zero, through which the tests rotate. A replay is
// deterministic and each of these seeds has a known result, so no TEST_SEED fails by chance.
const workloads = 200

// The seeds that miss a limit. Up to 5 in 100 may. A change of the rebalancer can change which, so
// run all of them after one:
//
//	TEST_LONG=1 go test ./raftnode/internal/leader/rebalance -run Generated
var (
	// A hot key shifts every two to five minutes, and following it gains less than a tenth.
	harmMisses = []uint64{16, 19, 54, 123, 126}
	// One key has at least a sixth of the requests.
	steadyMisses = []uint64{11, 35, 39, 62, 73, 75, 149, 179, 193}
)

// forWorkloads checks some of the workloads, or all in a long test. check returns the limits that a
// workload misses.
func forWorkloads(t *testing.T, known []uint64, check func(*testing.T, workload) (misses []string)) {
	if len(known) > workloads*5/100 {
		t.Errorf("%d of %d seeds are known to miss, want at most 5%%", len(known), workloads)
	}
	n := longtest.Rounds(workloads, 8)
	if testing.Short() {
		n = 2
	}
	first := testseed.Get(t) % workloads
	for i := range uint64(n) {
		l := drawWorkload((first + i) % workloads)
		t.Run(fmt.Sprint(l.seed), func(t *testing.T) {
			misses := strings.Join(check(t, l), "\n")
			switch {
			case misses == "":
			case slices.Contains(known, l.seed):
				t.Logf("a known miss: %s", misses)
			default:
				t.Error(misses)
			}
		})
	}
}

// With rebalancing by requests, hardly more requests fail than without it, the busiest member is not
// clearly busier, and identities keep restarting only if that helps.
func TestGenerated_NoHarm(t *testing.T) {
	forWorkloads(t, harmMisses, func(t *testing.T, l workload) (misses []string) {
		with, without := newReplay(t, l, true), newReplay(t, l, false)
		with.run(time.Hour)
		without.run(time.Hour)
		moreFailed := with.failedPart() - without.failedPart()
		busier := with.meanBusiest() / without.meanBusiest()
		t.Log(l)
		t.Logf("failed %+.1f%%, busiest member %.2f times, restarts %.2f", 100*moreFailed, busier, with.restarts())

		if moreFailed > 0.1 { // no seed may miss this limit
			t.Errorf("%.0f%% of the requests fail, want at most 10 points above %.0f%%", 100*with.failedPart(), 100*without.failedPart())
		}
		if busier > 1.15 {
			misses = append(misses, fmt.Sprintf("the busiest member has %.2f shares, want at most 1.15 times %.2f", with.meanBusiest(), without.meanBusiest()))
		}
		if with.restarts() > 1.5 && busier > 0.9 {
			misses = append(misses, fmt.Sprintf("each identity restarts %.2f times for little gain, want at most 1.5", with.restarts()))
		}
		return misses
	})
}

// A rebalancer that never moves would do no harm either.
func TestGenerated_SteadySkewGetsEven(t *testing.T) {
	forWorkloads(t, steadyMisses, func(t *testing.T, l workload) (misses []string) {
		l = l.steady()
		for _, hot := range slices.Compact([]float64{0, l.hot}) {
			l.hot = hot
			r := newReplay(t, l, true)
			r.run(15 * time.Minute)
			t.Log(l)
			t.Logf("excess %.2f shares, restarts %.2f", r.excess(), r.restarts())

			if r.excess() > 0.25 {
				misses = append(misses, fmt.Sprintf("the busiest member is %.2f above a share or the busiest key, want at most 0.25", r.excess()))
			}
			// A hot key may need a member to itself, and that member's other keys must then restart.
			limit := 0.15
			if hot > 0 {
				limit += 1 / float64(l.members)
			}
			if r.restarts() > limit {
				misses = append(misses, fmt.Sprintf("each identity restarts %.2f times, want at most %.2f", r.restarts(), limit))
			}
		}
		return misses
	})
}
