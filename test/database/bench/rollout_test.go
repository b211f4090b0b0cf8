//go:build linux

package bench

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

// This file measures rollouts with the defaults, and of the last release with its recommended settings. The speed of a shared machine drifts
// within minutes, so each round has both, in random order, and each rollout records the processors' load.

var (
	rounds      = flag.Int("rounds", 5, "paired rounds of BenchmarkRollout")
	rolloutKeys = flag.Int("rollout-keys", 9000, "number of keys in BenchmarkRollout")
	rolloutRate = flag.Float64("rate", 0, "writes a second in BenchmarkRollout; by default, as many as leave the processors 25% idle")
)

const (
	rolloutProcesses = 5
	busyTarget       = 75 // percent of the processors' time
	// The load runs for leadTime before a rollout. All but its first second count for the processors' load.
	leadTime = 3 * time.Second
	// stepMin keeps the rollouts about equally long, so that their percentiles can be compared.
	stepMin = 3 * time.Second
	// Each round of the search for the limit adds loadStep times the first rate.
	loadStep, loadSteps = 0.2, 6
)

var (
	rolloutDefaults = variant{name: "defaults", argument: "production", strategy: "balanced", hasNoGroups: true}
	rolloutReleased = variant{name: "released-rollout", argument: "production", strategy: "balanced", isReleased: true}
)

// rolloutResult describes the requests of one rollout.
type rolloutResult struct {
	busyPercent            float64 // beforehand
	took, p99              time.Duration
	requests, failed, slow int
}

// BenchmarkRollout replaces each process of a service under an open load. Run it with -benchtime 1x.
func BenchmarkRollout(b *testing.B) {
	s := newSite(b, slowSyncs, *lease)
	rate := *rolloutRate
	b.Run("steady", func(b *testing.B) { rate = compareRollouts(b, s, rate) })
	b.Run("stall", func(b *testing.B) { measureStalls(b, s, rate) })
	b.Run("limit", func(b *testing.B) { findRolloutLimits(b, s, rate) })
	b.Run("warm", func(b *testing.B) { compareWarmRates(b, s) })
	b.Run("linger", func(b *testing.B) { compareLingers(b, s) })
}

// newRolloutLoop starts a service, and activates its keys. If rate is zero, it finds one.
func newRolloutLoop(b *testing.B, s *site, v variant, rate float64) *openLoop {
	l := newOpenLoop(s.deployFleet(b, v, rolloutProcesses), rate, *rolloutKeys)
	l.activateAll()
	if rate == 0 {
		l.calibrate()
	}
	return l
}

// rollouts is two services that take turns with their rollouts, at the same rate.
type rollouts struct {
	loops []*openLoop
	rate  float64
}

// newRollouts starts the services. If rate is zero, the defaults set it, because they need more CPU time.
func newRollouts(b *testing.B, s *site, rate float64) *rollouts {
	defaults := newRolloutLoop(b, s, rolloutDefaults, rate)
	released := newRolloutLoop(b, s, rolloutReleased, defaults.rate)
	return &rollouts{[]*openLoop{released, defaults}, defaults.rate}
}

// nextPair measures a rollout of each service.
func (r *rollouts) nextPair(b *testing.B) map[variant]rolloutResult {
	results := map[variant]rolloutResult{}
	for _, l := range shuffled(r.loops...) {
		l.rate = r.rate
		results[l.service.variant] = l.measureRollout(b, l.service.name)
	}
	return results
}

// compareRollouts reports the medians of paired rounds, and returns their rate.
func compareRollouts(b *testing.B, s *site, rate float64) float64 {
	r := newRollouts(b, s, rate)
	stateless := newOpenLoop(s.deployFleet(b, oneStatement, rolloutProcesses), r.rate, *rolloutKeys)
	results := map[variant][]rolloutResult{}
	var slowRatios []float64
	for range *rounds {
		pair := r.nextPair(b)
		pair[oneStatement] = stateless.measureRollout(b, oneStatement.argument)
		for v, result := range pair {
			results[v] = append(results[v], result)
		}
		slowRatios = append(slowRatios, float64(pair[rolloutDefaults].slow)/float64(max(1, pair[rolloutReleased].slow)))
	}
	for v, list := range results {
		var failed int
		var busy, slow, p99 []float64
		for _, x := range list {
			failed += x.failed
			busy, slow, p99 = append(busy, x.busyPercent), append(slow, float64(x.slow)), append(p99, x.p99.Seconds())
		}
		b.ReportMetric(float64(failed), v.name+"-failed")
		b.ReportMetric(median(busy), v.name+"-%busy")
		b.ReportMetric(median(slow), v.name+"-slow")
		b.ReportMetric(median(p99), v.name+"-p99-s")
		b.ReportMetric(slices.Max(p99), v.name+"-worst-p99-s")
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(r.rate, "writes/s")
	b.ReportMetric(median(slowRatios), "slow-defaults/released")
	return r.rate
}

// findRolloutLimits raises the load until a rollout of each variant has failed a request, and reports those rates.
func findRolloutLimits(b *testing.B, s *site, rate float64) {
	r := newRollouts(b, s, rate)
	first, hasFailed := r.rate, map[variant]bool{}
	for step := 1; step <= loadSteps && len(hasFailed) < 2; step++ {
		r.rate = first * (1 + loadStep*float64(step))
		for v, result := range r.nextPair(b) {
			if result.failed > 0 && !hasFailed[v] {
				hasFailed[v] = true
				b.ReportMetric(r.rate, v.name+"-fails-at/s")
			}
		}
	}
	b.ReportMetric(0, "ns/op")
}

// calibrate finds the rate at which the processors reach busyTarget.
func (l *openLoop) calibrate() {
	l.rate = 1500
	for range 6 {
		var busy float64
		l.through(event{run: func(l *openLoop) { busy = l.awaitLead() }, recoveryMax: time.Nanosecond})
		fmt.Printf("%.0f writes a second keep the processors %.0f%% busy\n", l.rate, busy)
		// Requests share more work at a higher rate, so the rate must change by more than the load.
		l.rate *= math.Pow(busyTarget/busy, 1.5)
	}
}

// awaitLead waits for leadTime, and returns the share of the processors' time that was not idle.
func (l *openLoop) awaitLead() (busyPercent float64) {
	time.Sleep(time.Second)
	idleBefore, totalBefore := proctest.CPUTimes(l.service.lab.T)
	time.Sleep(leadTime - time.Second)
	idle, total := proctest.CPUTimes(l.service.lab.T)
	return 100 * (1 - (idle-idleBefore)/(total-totalBefore))
}

// measureRollout replaces all processes, checks the stored counts, and prints the result.
func (l *openLoop) measureRollout(b *testing.B, name string) (r rolloutResult) {
	l.activateAll() // so that each key is in steady use
	t := l.through(event{recoveryMax: 2 * time.Second, run: func(l *openLoop) {
		r.busyPercent = l.awaitLead()
		l.replaceInTurn(stepMin)
	}})
	l.checkStored(b)
	p := merge(t.seconds[leadTime/time.Second:])
	r.took, r.p99 = t.eventEnd-leadTime, p.percentile(99)
	r.requests, r.failed, r.slow = p.due, p.countFailures(), p.countSlow()
	fmt.Printf("%-16s %5.0f/s, %2.0f%% busy before: %4.1fs, %6d requests, %5d failed, %5d over %v, p99 %v %v\n",
		name, l.rate, r.busyPercent, r.took.Seconds(), r.requests, r.failed, r.slow, normalLatency, r.p99, p.failures)
	return r
}

// replaceInTurn starts each new process before it stops an old one, and waits until that has exited.
func (l *openLoop) replaceInTurn(stepMin time.Duration) {
	for i := range l.service.instances {
		next := time.After(stepMin)
		old := l.service.instances[i].Swap(l.service.start())
		time.Sleep(250 * time.Millisecond) // for the requests that are on their way to it
		l.service.stopGracefully(old)
		l.caller.closeIdle(old)
		<-next
	}
}

func shuffled[T any](list ...T) []T {
	list = slices.Clone(list)
	rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

func median[T cmp.Ordered](list []T) T { return slices.Sorted(slices.Values(list))[len(list)/2] }
