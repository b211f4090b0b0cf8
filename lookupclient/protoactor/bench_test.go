//go:build linux

package protoactor_test

import (
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"
)

// BenchmarkLookups compares berth with the stock lookup, each with three member processes and a
// client. An iteration measures both for half a second, in alternating order, so that other load on
// the machine affects them alike. It reports the medians of the rates and of their ratios.
func BenchmarkLookups(b *testing.B) {
	const known = 1000
	var serial atomic.Int64
	running := func() string { return strconv.FormatInt(serial.Add(1)%known, 10) }
	fresh := func() string { return "new-" + strconv.FormatInt(serial.Add(1), 10) }
	for _, c := range []struct {
		name     string
		callers  int
		identity func() string
	}{{"running/64", 64, running}, {"new/1", 1, fresh}, {"new/512", 512, fresh}} {
		b.Run(c.name, func(b *testing.B) {
			s := startServers(b)
			fleets := []*fleet{startFleet(b, s, onBerth), startFleet(b, s, onStock)}
			for _, f := range slices.Concat(fleets, fleets) {
				f.rate(c.callers, c.identity) // warms up
			}
			rates := map[string][]float64{}
			var ratios []float64
			for i := 0; b.Loop(); i++ {
				for _, f := range fleets {
					rates[f.lookup] = append(rates[f.lookup], f.rate(c.callers, c.identity))
				}
				ratios = append(ratios, rates[onBerth][i]/rates[onStock][i])
				slices.Reverse(fleets)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(median(rates[onBerth]), "berth/s")
			b.ReportMetric(median(rates[onStock]), "stock/s")
			b.ReportMetric(median(ratios), "berth/stock")
		})
	}
}

// rate returns the requests per second of callers in a closed loop.
func (f *fleet) rate(callers int, identity func() string) float64 {
	var done atomic.Int64
	var loops sync.WaitGroup
	begin := time.Now()
	for range callers {
		loops.Go(func() {
			for time.Since(begin) < 500*time.Millisecond {
				if _, err := f.client.Request(identity(), "echo", wrapperspb.String("hello")); err != nil {
					f.t.Errorf("%s: %v", f.lookup, err)
					return
				}
				done.Add(1)
			}
		})
	}
	loops.Wait()
	return float64(done.Load()) / time.Since(begin).Seconds()
}

func median(values []float64) float64 {
	slices.Sort(values)
	return values[len(values)/2]
}
