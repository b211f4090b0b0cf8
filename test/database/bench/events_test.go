//go:build linux

package bench

import (
	"flag"
	"fmt"
	"syscall"
	"testing"
	"time"
)

var (
	openKeys    = flag.Int("keys", 10_000, "number of keys in the open loop")
	openPercent = flag.Float64("percent", 40, "rate of the open loop, as a percentage of the last release's rate on warm keys")
)

const (
	deploymentStep = 5 * time.Second
	burstLength    = 10 * time.Second
	burstFactor    = 5
)

// event is something that happens to a service under an open load. It has ended when run returns.
type event struct {
	name   string
	isCold bool // no key is active at its start
	run    func(*openLoop)
	// recoveryMax replaces the constant of that name, unless it is zero.
	recoveryMax time.Duration
}

var (
	rollingDeployment = event{name: "deployment", run: replaceAll}

	events = []event{
		{name: "cold-start", isCold: true, run: func(*openLoop) {}},
		rollingDeployment,
		{name: "crash", run: crashOne},
		{name: "burst", run: burst},
	}
)

// replaceAll starts each new process before it stops an old one.
func replaceAll(l *openLoop) {
	for i := range l.service.instances {
		next := time.After(deploymentStep)
		old := l.service.instances[i].Swap(l.service.start())
		time.Sleep(time.Second) // for the requests that are in flight to it
		old.Signal(syscall.SIGTERM)
		<-next
		l.caller.closeIdle(old)
	}
}

// crashOne kills and restarts a process. Meanwhile, another gets its requests.
func crashOne(l *openLoop) {
	instances := l.service.instances
	victim := instances[0].Swap(instances[1].Load())
	victim.Kill()
	victim.Restart()
	l.service.awaitServing(victim)
	l.caller.closeIdle(victim)
	instances[0].Store(victim)
}

func burst(l *openLoop) {
	l.factor.Store(burstFactor)
	time.Sleep(burstLength)
	l.factor.Store(1)
}

// BenchmarkEvents sends writes at a fixed rate through each event. Unlike those of a closed loop,
// these callers do not slow down with the service. Run it with -benchtime 1x.
func BenchmarkEvents(b *testing.B) {
	s := newSite(b, slowSyncs, *lease)
	warmRate := s.closedRate(b, baseline, warmKeys)
	coldRate := s.closedRate(b, berthUpdate, newKeys)
	rate := warmRate * *openPercent / 100
	fmt.Printf("closed loops: %.0f/s on warm keys (last release), %.0f/s on new keys (update); open loop: %.0f/s\n", warmRate, coldRate, rate)
	for _, v := range []variant{rowLock, production, berthUpdate, baseline} {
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
	l := newOpenLoop(d, rate, *openKeys)
	for _, e := range events {
		b.Run(e.name, func(b *testing.B) {
			if !e.isCold {
				l.activateAll()
			}
			epoch := d.newestEpoch()
			l.through(e).report(b)
			b.ReportMetric(float64(d.claimedSince(epoch)), "keys-claimed")
			l.checkStored(b)
			for _, p := range d.started {
				l.caller.closeIdle(p)
			}
		})
	}
}
