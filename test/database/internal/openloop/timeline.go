package openloop

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"sync"
	"testing"
	"time"
)

const (
	// A second is normal if all its requests succeed, and 99% of them within normalLatency.
	normalLatency = 300 * time.Millisecond
	// A service has recovered after this many normal seconds in a row.
	normalSeconds = 3
	// rowSeconds is the length of one row of the report.
	rowSeconds = 5
)

// Timeline has the outcomes of an open loop. Its times count from begin.
type Timeline struct {
	begin             time.Time
	eventEnd, loadEnd time.Duration

	mu      sync.Mutex
	seconds []*period
}

// period describes the requests that were due in some time.
type period struct {
	due       int
	latencies []time.Duration // also of the failed requests
	failures  map[string]int
	completed int // successes that arrived in the period, whenever they were due
}

// at needs the mutex while requests are in flight.
func (t *Timeline) at(offset time.Duration) *period {
	second := int(offset / time.Second)
	for len(t.seconds) <= second {
		t.seconds = append(t.seconds, &period{failures: map[string]int{}})
	}
	return t.seconds[second]
}

func (t *Timeline) recordStart(due time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.at(due).due++
}

func (t *Timeline) recordEnd(due time.Duration, err error) {
	now := time.Since(t.begin)
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.at(due)
	p.latencies = append(p.latencies, now-due)
	switch {
	case err == nil:
		t.at(now).completed++
	case err == errNotSent || errors.As(err, new(StatusError)):
		p.failures[err.Error()]++
	case os.IsTimeout(err):
		p.failures["timeout"]++
	default:
		p.failures["connection"]++
	}
}

func (t *Timeline) hasRecovered() bool {
	_, recovered := t.recovery(time.Since(t.begin))
	return recovered
}

// recovery returns how long after the event the service became normal, judging by the seconds before now.
func (t *Timeline) recovery(now time.Duration) (after time.Duration, recovered bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	normalSince := t.eventEnd.Truncate(time.Second)
	for end := normalSince + time.Second; end <= now; end += time.Second {
		if !t.at(end - time.Second).isNormal() {
			normalSince = end
		}
		if end-normalSince >= normalSeconds*time.Second {
			return max(0, normalSince-t.eventEnd), true
		}
	}
	return 0, false
}

// secondsToNormal is like recovery at the end of the load, but returns +Inf if the service has not recovered.
func (t *Timeline) secondsToNormal() float64 {
	if after, recovered := t.recovery(t.loadEnd); recovered {
		return after.Seconds()
	}
	return math.Inf(1)
}

// fewestCompleted returns the successes of the worst second from some time until the end of the event.
func (t *Timeline) fewestCompleted(from time.Duration) int {
	fewest := t.at(from).completed
	for begin := from; begin+time.Second <= t.eventEnd; begin += time.Second {
		fewest = min(fewest, t.at(begin).completed)
	}
	return fewest
}

// Failures counts the failed requests by their cause.
func (t *Timeline) Failures() map[string]int { return merge(t.seconds).failures }

func (p *period) isNormal() bool {
	allEnded := p.due > 0 && len(p.latencies) == p.due
	return allEnded && len(p.failures) == 0 && p.percentile(99) <= normalLatency
}

func (p *period) countFailures() (n int) {
	for _, count := range p.failures {
		n += count
	}
	return n
}

// countSlow returns how many requests took longer than normalLatency.
func (p *period) countSlow() (n int) {
	for _, latency := range p.latencies {
		if latency > normalLatency {
			n++
		}
	}
	return n
}

func (p *period) percentile(n int) time.Duration {
	if len(p.latencies) == 0 {
		return 0
	}
	slices.Sort(p.latencies)
	return p.latencies[(len(p.latencies)-1)*n/100].Round(time.Millisecond)
}

func merge(periods []*period) *period {
	sum := &period{failures: map[string]int{}}
	for _, p := range periods {
		sum.due += p.due
		sum.completed += p.completed
		sum.latencies = append(sum.latencies, p.latencies...)
		for cause, n := range p.failures {
			sum.failures[cause] += n
		}
	}
	return sum
}

// Report prints the course of the event, and reports its totals.
func (t *Timeline) Report(b *testing.B) {
	fmt.Printf("%s\n  %4s %7s %12s %8s %8s  failures\n", b.Name(), "from", "due/s", "succeeded/s", "p50", "p99")
	loaded := t.seconds[:min(int(t.loadEnd/time.Second), len(t.seconds))]
	from := 0
	for seconds := range slices.Chunk(loaded, rowSeconds) {
		p, n := merge(seconds), len(seconds)
		fmt.Printf("  %3ds %7d %12d %8v %8v", from, p.due/n, p.completed/n, p.percentile(50), p.percentile(99))
		for _, cause := range slices.Sorted(maps.Keys(p.failures)) {
			fmt.Printf("  %s: %d", cause, p.failures[cause])
		}
		fmt.Println()
		from += n
	}

	all := merge(t.seconds)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(all.due), "requests")
	b.ReportMetric(float64(all.due-all.completed), "failed")
	b.ReportMetric(all.percentile(99).Seconds(), "p99-s")
	b.ReportMetric(t.secondsToNormal(), "s-until-normal")
}
