package check

import (
	"flag"
	"fmt"
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/checktest"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
)

var opsMax = flag.Int("ops", 100_000, "how many operations the largest history of a benchmark has")

// BenchmarkRun measures each checker, and all together, on histories of 1,000 or more operations,
// with 100 operations per identity and eight clients.
func BenchmarkRun(b *testing.B) {
	for n := 1000; n <= *opsMax; n *= 10 {
		w := checktest.Make(checktest.Config{Seed: 1, Ops: n, Clients: 8, Unknown: 1})
		h, err := history.FromEvents(w.Events)
		if err != nil {
			b.Fatal(err)
		}
		timeline, err := replay.Replay(w.Log, nil, uint64(len(w.Log)))
		if err != nil {
			b.Fatal(err)
		}
		w.Events = nil
		for _, name := range append(Names(), "all") {
			only := []string{name}
			if name == "all" {
				only = nil
			}
			b.Run(fmt.Sprintf("%s/%d", name, n), func(b *testing.B) {
				for b.Loop() {
					if r := Run(h, Options{Log: timeline, Only: only}); r.Valid != True {
						b.Fatalf("results = %+v, want all valid", r.Checkers)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(n), "ns/event-op")
			})
		}
	}
}
