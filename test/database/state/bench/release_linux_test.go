package bench

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/test/database/internal/paired"
)

const costRequests, costCallers = 2000, 32

// BenchmarkWriteCosts reports the CPU time of an update and of a new key, in all processes, as multiples of the last
// release's. Each version has its own database, servers, agents and libraries.
func BenchmarkWriteCosts(b *testing.B) {
	for _, lang := range languages {
		b.Run(lang.name, func(b *testing.B) {
			now, earlier := current(b), lastRelease(b)
			diskPID := slowDownDisk(b)
			services := []*counters{startSite(b, now, diskPID).startCounters(b, lang), startSite(b, earlier, diskPID).startCounters(b, lang)}
			b.Run("update", func(b *testing.B) { compareCosts(b, services, false) })
			b.Run("new-key", func(b *testing.B) { compareCosts(b, services, true) })
		})
	}
}

// compareCosts divides the CPU time of the first service by that of the second.
func compareCosts(b *testing.B, services []*counters, hasNewKeys bool) {
	var runs []*jobRun
	for _, c := range services {
		r := c.newRun(b, fullLoad("update"))
		r.warmUp()
		runs = append(runs, r)
	}
	idleShare := services[0].idleCPUShare() // of both services
	costs, order := make([][]float64, len(runs)), []int{0, 1}
	for b.Loop() {
		slices.Reverse(order)
		for _, i := range order {
			r := runs[i]
			if hasNewKeys {
				r = r.newRun(b, jobLoad{work: "update", keys: costRequests})
			}
			r.idleShare = idleShare
			costs[i] = append(costs[i], r.costOfRequests().Seconds()*1e6)
		}
	}
	b.ReportMetric(0, "ns/op")
	for i, r := range runs {
		b.Logf("%s: %.0f µs", r.name, costs[i])
		b.ReportMetric(paired.Median(costs[i]), r.name+"-µs")
	}
	b.ReportMetric(paired.MedianRatio(costs[0], costs[1]), "cpu-"+runs[0].name+"/"+runs[1].name)
}

// costOfRequests sends costRequests to the keys in turn, and returns the CPU time of one.
func (r *jobRun) costOfRequests() time.Duration {
	var next atomic.Int64
	cpuBefore, begin := r.cpuTime(), time.Now()
	inParallel(costCallers, func() {
		for n := next.Add(1) - 1; n < costRequests; n = next.Add(1) - 1 {
			r.request(int(n)%r.keys, "")
		}
	})
	return r.busyTimeSince(cpuBefore, begin) / costRequests
}
