package bench

import (
	"fmt"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/test/database/internal/paired"
)

// This file measures jobs and messages in paired rounds. Each iteration of a benchmark is one round.

// BenchmarkWorkRates reports the rates of jobs and of messages, as multiples of the last release's.
// Each version has its own database, servers, agents and libraries.
func BenchmarkWorkRates(b *testing.B) {
	for _, lang := range languages {
		b.Run(lang.name, func(b *testing.B) {
			now, earlier := current(b), lastRelease(b)
			diskPID := slowDownDisk(b)
			services := []*counters{
				startSite(b, now, diskPID).startCounters(b, lang),
				startSite(b, earlier, diskPID).startCounters(b, lang),
			}
			for _, work := range []string{"job", "message"} {
				b.Run(work, func(b *testing.B) { compareWorkRates(b, services, fullLoad(work)) })
			}
		})
	}
}

// compareWorkRates divides the rate of the first service by that of the second.
func compareWorkRates(b *testing.B, services []*counters, load jobLoad) {
	var runs []*jobRun
	for _, c := range services {
		r := c.newRun(b, load)
		r.warmUp()
		runs = append(runs, r)
	}
	// A turn leaves alarms and delivery records, which take CPU time from the next turn. The order is the same in
	// each round, so each service always follows the other.
	rates := make([][]float64, len(runs))
	for b.Loop() {
		for i, r := range runs {
			before, begin := r.requests.Load(), time.Now()
			r.sendFor(*roundLength)
			rates[i] = append(rates[i], float64(r.requests.Load()-before)/time.Since(begin).Seconds())
		}
	}
	b.ReportMetric(0, "ns/op")
	for i, r := range runs {
		b.Logf("%s: %.0f per second", r.name, rates[i])
		b.ReportMetric(paired.Median(rates[i]), r.name+"/s")
	}
	b.ReportMetric(paired.MedianRatio(rates[0], rates[1]), runs[0].name+"/"+runs[1].name)
}

// BenchmarkFanOut reports the CPU time of a message to each of 5,000 new keys, as a multiple of that for 500.
func BenchmarkFanOut(b *testing.B) {
	const few, many = 500, 5000
	for _, lang := range languages {
		b.Run(lang.name, func(b *testing.B) {
			c := newSite(b).startCounters(b, lang)
			c.fanOut(b, 2*few) // cold code would make the small fan-out dear, and so the multiple small
			var small, large []float64
			for b.Loop() {
				small = append(small, c.fanOut(b, few).Seconds())
				large = append(large, c.fanOut(b, many).Seconds())
			}
			b.Logf("CPU seconds for %d keys: %.2f; for %d: %.2f", few, small, many, large)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(paired.Median(small), fmt.Sprint("cpu-s-", few))
			b.ReportMetric(paired.Median(large), fmt.Sprint("cpu-s-", many))
			b.ReportMetric(paired.MedianRatio(large, small), fmt.Sprint("cpu-", many, "/", few))
		})
	}
}

// deliveryRecordTime is how long a receiver keeps the delivery record of a message, with time for its alarm.
const deliveryRecordTime = 4500 * time.Millisecond

// fanOut sends a message from one new key to each of n others. It returns the CPU time until all
// messages have arrived, and their delivery records have ended.
func (c *counters) fanOut(b *testing.B, n int) time.Duration {
	sender, receivers := c.newRun(b, jobLoad{}), c.newRun(b, jobLoad{})
	cpuBefore, begin := c.cpuTime(), time.Now()
	sender.post(0, fmt.Sprint("work=fan-out&to=", receivers.prefix, "&n=", n))

	// Only the sender's row is polled, because the database's time counts too. With pending messages, it starts with j.
	const selectIsPending = "SELECT left(value, 1) = 'j' FROM berth_state WHERE identity = 'counter/' || $1 || '0'"
	for isPending := true; isPending; time.Sleep(250 * time.Millisecond) {
		c.lab.Must(c.db.QueryRow(selectIsPending, sender.prefix).Scan(&isPending))
		if time.Since(begin) > 2*proctest.Timeout {
			b.Fatalf("got %d of %d messages after %v", receivers.countDone(), n, time.Since(begin))
		}
	}
	time.Sleep(deliveryRecordTime)
	c.awaitQuiet(b)
	busy := c.busyTimeSince(cpuBefore, begin)
	if got := receivers.countDone(); got != int64(n) {
		b.Fatalf("got %d results, want one for each of the %d messages", got, n)
	}
	return busy
}

// awaitQuiet waits until the processes use less than a tenth of a CPU more than idle ones.
func (c *counters) awaitQuiet(b *testing.B) {
	const period = 500 * time.Millisecond
	proctest.Await(b, "the processes stay busy", func() bool {
		cpuBefore, begin := c.cpuTime(), time.Now()
		time.Sleep(period)
		return c.busyTimeSince(cpuBefore, begin) < period/10
	})
}
