//go:build linux

package bench

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/test/database/internal/openloop"
	"github.com/berth/berth/test/database/internal/paired"
)

// This file measures the rates on active keys, in closed loops.

// compareWarmRates reports the medians of paired ratios: to the last release, and with TLS to without.
func compareWarmRates(b *testing.B, s *site) {
	releasedPlain := variant{name: "released-plain", argument: "update", isReleased: true, hasNoTLS: true}
	plain := variant{name: "plain", argument: "update", hasNoTLS: true}
	var all []*measurement
	for _, v := range []variant{berthUpdate, plain, released, releasedPlain} {
		all = append(all, newMeasurement(b, s.deployFleet(b, v, rolloutProcesses), warmKeys))
	}
	ratios := map[string][]float64{}
	for range 2**openloop.Rounds - 1 {
		rates := map[variant]float64{}
		rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		for _, m := range all {
			rates[m.service.variant] = m.rate(b, 2**roundLength)
		}
		fmt.Printf("with and without TLS: %.0f/s and %.0f/s; last release: %.0f/s and %.0f/s\n",
			rates[berthUpdate], rates[plain], rates[released], rates[releasedPlain])
		for _, pair := range [][2]variant{{berthUpdate, released}, {plain, releasedPlain}, {berthUpdate, plain}} {
			name := pair[0].name + "/" + pair[1].name
			ratios[name] = append(ratios[name], rates[pair[0]]/rates[pair[1]])
		}
	}
	b.ReportMetric(0, "ns/op")
	for name, list := range ratios {
		b.ReportMetric(paired.Median(list), name)
	}
}

// compareLingers reports the rate of one key while its owner lingers, as a share of the rate just before.
func compareLingers(b *testing.B, s *site) {
	for _, v := range []variant{berthUpdate, behindAgents} {
		var shares []float64
		for round := range *openloop.Rounds {
			lingering := v
			lingering.name, lingering.linger = fmt.Sprint(v.name, "-linger-", round), time.Hour
			before, during := measureLinger(b, s.deployFleet(b, lingering, 1))
			fmt.Printf("%s: %.0f/s before the linger, %.0f/s during it\n", v.name, before, during)
			shares = append(shares, during/before)
		}
		b.ReportMetric(paired.Median(shares), v.name+"-during/before")
	}
	b.ReportMetric(0, "ns/op")
}

// measureLinger reads a key of the only process of d, through a second process.
func measureLinger(b *testing.B, d *deployment) (before, during float64) {
	m := newMeasurement(b, d, load{"linger", 1, 16, 0, 5})
	owner := d.instances[0].Swap(d.start())
	m.rate(b, *roundLength/2) // opens the connections
	before = m.rate(b, *roundLength)
	owner.Signal(syscall.SIGTERM)
	during = m.rate(b, *roundLength)
	if row := d.run("lookup", d.name+"/"+m.prefix+"0"); !strings.Contains(row, owner.peer) {
		b.Fatalf("the key has left its owner during the linger:\n%s", row)
	}
	for _, p := range d.started {
		p.Kill()
	}
	return before, during
}
