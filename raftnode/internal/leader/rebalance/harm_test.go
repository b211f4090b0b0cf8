package rebalance

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
)

// The tests rotate through the seeds from firstWorkload. A replay is deterministic and each of these seeds
// has a known result, so no TEST_SEED fails by chance.
//
// The manual counts their misses as typical, which holds only while no rule is tuned to them. After a
// change of the rebalancer, move to seeds that were never run, and record their misses:
//
//	TEST_LONG=1 go test -v ./raftnode/internal/leader/rebalance -run Generated
const firstWorkload, workloads = 7000, 500

// A goal is what the rebalancer reaches for most workloads. Its value is its row in the manual.
type goal string

const (
	fewFailures    goal = "At most 10% more of the requests fail"
	notBusier      goal = "The busiest member has at most 1.15 times the load"
	usefulRestarts goal = "An identity restarts at most 1.5 times, unless the busiest member is relieved by a tenth"
	getsEven       goal = "The busiest member is within 0.25 shares of its share, or of the busiest key"
	fewRestarts    goal = "At most 15% of the identities restart, plus one member's if a key is hot"
)

// knownMisses has the seeds that miss each goal.
var knownMisses = map[goal][]uint64{
	fewFailures:    {7008, 7229},
	usefulRestarts: {7040, 7046, 7254, 7346, 7351, 7406, 7410},
	getsEven:       {7079, 7091, 7124, 7339, 7451, 7466},
	fewRestarts: {
		7004, 7022, 7035, 7046, 7067, 7090, 7092, 7111, 7112, 7132,
		7158, 7201, 7209, 7212, 7264, 7272, 7328, 7367, 7468,
	},
}

// forWorkloads checks some of the workloads, or all in a long test. check calls miss for each goal that a
// workload misses.
func forWorkloads(t *testing.T, check func(t *testing.T, l workload, miss missFunc)) {
	n := longtest.Rounds(workloads, 8)
	if testing.Short() {
		n = 2
	}
	first := testseed.Get(t) % workloads
	for i := range uint64(n) {
		l := drawWorkload(firstWorkload + (first+i)%workloads)
		t.Run(fmt.Sprint(l.seed), func(t *testing.T) {
			check(t, l, func(g goal, format string, args ...any) {
				t.Helper()
				got := fmt.Sprintf(format, args...)
				if slices.Contains(knownMisses[g], l.seed) {
					t.Logf("a known miss: %s", got)
				} else {
					t.Errorf("seed %d: %s; want: %s", l.seed, got, g)
				}
			})
		})
	}
}

type missFunc func(g goal, format string, args ...any)

func TestKnownMisses_MatchManual(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/internals/rebalancer.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, g := range []goal{fewFailures, notBusier, usefulRestarts, getsEven, fewRestarts} {
		if row := fmt.Sprintf("| %s | %d |", g, len(knownMisses[g])); !strings.Contains(string(page), row) {
			t.Errorf("the manual has no row %q", row)
		}
	}
}

// With rebalancing by requests, as a rule hardly more requests fail than without it, the busiest member
// is not clearly busier, and identities keep restarting only if that helps.
func TestGenerated_NoHarm(t *testing.T) {
	forWorkloads(t, func(t *testing.T, l workload, miss missFunc) {
		with, without := newReplay(t, l, true), newReplay(t, l, false)
		with.run(time.Hour)
		without.run(time.Hour)
		moreFailed := with.failedPart() - without.failedPart()
		busier := with.meanBusiest() / without.meanBusiest()
		t.Log(l)
		t.Logf("failed %+.1f%%, busiest member %.2f times, restarts %.2f", 100*moreFailed, busier, with.restarts())

		if moreFailed > 0.1 {
			miss(fewFailures, "%.1f%% of the requests fail, against %.1f%%", 100*with.failedPart(), 100*without.failedPart())
		}
		if busier > 1.15 {
			miss(notBusier, "the busiest member has %.2f shares, against %.2f", with.meanBusiest(), without.meanBusiest())
		}
		if with.restarts() > 1.5 && busier > 0.9 {
			miss(usefulRestarts, "each identity restarts %.2f times for little gain", with.restarts())
		}
	})
}

// A rebalancer that never moves would do no harm either.
func TestGenerated_SteadySkewGetsEven(t *testing.T) {
	forWorkloads(t, func(t *testing.T, l workload, miss missFunc) {
		l = l.steady()
		for _, hot := range slices.Compact([]float64{0, l.hot}) {
			l.hot = hot
			r := newReplay(t, l, true)
			r.run(15 * time.Minute)
			t.Log(l)
			t.Logf("excess %.2f shares, restarts %.2f", r.excess(), r.restarts())

			if r.excess() > 0.25 {
				miss(getsEven, "the busiest member is %.2f above a share or the busiest key", r.excess())
			}
			// A hot key may need a member to itself, and that member's other keys must then restart.
			limit := 0.15
			if hot > 0 {
				limit += 1 / float64(l.members)
			}
			if r.restarts() > limit {
				miss(fewRestarts, "each identity restarts %.2f times, against a limit of %.2f", r.restarts(), limit)
			}
		}
	})
}
