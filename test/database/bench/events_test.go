//go:build linux

package bench

import (
	"flag"
	"fmt"
	"testing"
	"time"
)

var (
	openKeys    = flag.Int("keys", 10_000, "number of keys in the open loop")
	openPercent = flag.Float64("percent", 40, "rate of the open loop, as a percentage of the last release's rate on warm keys")
)

// event is something that happens to a service under an open load. It has ended when run returns.
type event struct {
	name   string
	isCold bool // no key is active at its start
	run    func(openLoop)
}

var (
	rollingDeployment = event{name: "deployment", run: openLoop.replaceOnSchedule}

	events = []event{
		{name: "cold-start", isCold: true, run: func(openLoop) {}},
		rollingDeployment,
		{name: "crash", run: openLoop.crashOne},
		{name: "burst", run: func(l openLoop) { l.Burst(5, 10*time.Second) }},
	}
)

// BenchmarkEvents sends writes at a fixed rate through each event. Unlike those of a closed loop,
// these callers do not slow down with the service. Run it with -benchtime 1x.
func BenchmarkEvents(b *testing.B) {
	s := newSite(b, slowSyncs, *lease)
	warmRate := s.closedRate(b, released, warmKeys)
	coldRate := s.closedRate(b, berthUpdate, newKeys)
	rate := warmRate * *openPercent / 100
	fmt.Printf("closed loops: %.0f/s on warm keys (last release), %.0f/s on new keys (update); open loop: %.0f/s\n", warmRate, coldRate, rate)
	for _, v := range []variant{rowLock, berthUpdate, released} {
		b.Run(v.name, func(b *testing.B) { runEvents(b, s.deploy(b, v), rate, events) })
	}
	b.Run(balanced.name, func(b *testing.B) { runEvents(b, s.deploy(b, balanced), rate, []event{rollingDeployment}) })
	b.Run(behindAgents.name, func(b *testing.B) {
		rate := s.closedRate(b, behindAgents, warmKeys) * *openPercent / 100
		fmt.Printf("open loop of the agents: %.0f/s\n", rate)
		runEvents(b, s.deploy(b, behindAgents), rate, []event{rollingDeployment})
	})
}

// closedRate measures a service that runs only for that purpose.
func (s *site) closedRate(b *testing.B, v variant, l load) float64 {
	d := s.deploy(b, v)
	defer d.stop()
	return newMeasurement(b, d, l).rate(b, 3*time.Second)
}

func runEvents(b *testing.B, d *deployment, rate float64, events []event) {
	l := newOpenLoop(d, *openKeys)
	l.Rate = rate
	for _, e := range events {
		b.Run(e.name, func(b *testing.B) {
			if !e.isCold || d.variant == rowLock { // it cannot lock a row that does not exist yet
				l.ActivateAll()
			}
			epoch := d.newestEpoch()
			var residentBytes int
			l.Through(func() {
				e.run(l)
				residentBytes = d.residentBytes()
			}, recoveryMax).Report(b)
			b.ReportMetric(float64(max(residentBytes, d.residentBytes())>>20), "MiB")
			b.ReportMetric(float64(d.claimedSince(epoch)), "keys-claimed")
			l.CheckStored(b)
		})
	}
}
