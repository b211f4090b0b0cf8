package fleet

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// eventsBench is three server processes, and three members of the kind bulk in this process.
type eventsBench struct {
	*proctest.Lab
	placed int
}

// startEventsBench runs the given berth, or the working tree's if binary is empty.
func startEventsBench(b *testing.B, binary string) *eventsBench {
	e := &eventsBench{Lab: proctest.New(b)}
	e.Binary = binary
	for _, s := range e.StartServers(3, "--member-ttl", "5m") {
		s.AwaitReady()
	}
	e.join("bulk", 3)
	return e
}

func (e *eventsBench) join(kind string, members int) {
	const membersPerClient = 50 // a connection has a limit on its streams
	var client *lookupclient.Client
	for i := range members {
		if i%membersPerClient == 0 {
			opened, err := lookupclient.Open(lookupclient.Config{Servers: e.Servers})
			e.Must(err)
			e.T.Cleanup(func() { _ = opened.Close() })
			client = opened
		}
		name := fmt.Sprint(kind, "-", i)
		m, err := client.Join(e.T.Context(), lookupclient.MemberConfig{
			Name: placement.MemberID(name), Address: name + ":9000", Kinds: map[string]lookupclient.Kind{kind: {}},
		})
		e.Must(err)
		e.T.Cleanup(m.Close)
	}
}

// place places n new identities, and returns how many it placed per second.
func (e *eventsBench) place(n int) float64 {
	ids := make([]placement.Identity, n)
	for i := range ids {
		ids[i] = placement.Identity{Kind: "bulk", Key: fmt.Sprint(e.placed + i)}
	}
	e.placed += n
	begin := time.Now()
	results, err := e.Client.PlaceAll(e.T.Context(), ids)
	e.Must(err)
	for _, r := range results {
		e.Must(r.Err)
	}
	return float64(n) / time.Since(begin).Seconds()
}

// BenchmarkEvents_List times berth events, from its start to its exit, after 1,000 members have joined and
// a million placements have followed. Run it with -benchtime 9x.
func BenchmarkEvents_List(b *testing.B) {
	const members = 1000
	e := startEventsBench(b, "")
	e.join("cart", members)
	for range 50 {
		e.place(20_000)
	}
	var seconds []float64
	for b.Loop() {
		begin := time.Now()
		list := e.Run("events", "--since", "1h", "--limit", "2000")
		seconds = append(seconds, time.Since(begin).Seconds())
		if joins := strings.Count(list, "hosts cart"); joins != members || strings.Contains(list, "warning") {
			b.Fatalf("got %d joins, want %d and no warning:\n%.1000s", joins, members, list)
		}
	}
	b.ReportMetric(median(seconds), "s/list")
}

// BenchmarkEvents_PlacementRate compares the rate of placements with that of the berth in EARLIER_BERTH.
// The clusters take turns, and the result is the median ratio. Run it with -benchtime 31x.
func BenchmarkEvents_PlacementRate(b *testing.B) {
	binary := os.Getenv("EARLIER_BERTH")
	if binary == "" {
		b.Skip("EARLIER_BERTH is not set; run make bench-events")
	}
	clusters := [2]*eventsBench{startEventsBench(b, ""), startEventsBench(b, binary)}
	var rates, ratios []float64
	for b.Loop() {
		var rate [2]float64
		first := len(ratios) % 2 // the second turn shares the machine with the first one's garbage collection
		rate[first] = clusters[first].place(20_000)
		rate[1-first] = clusters[1-first].place(20_000)
		rates, ratios = append(rates, rate[0]), append(ratios, rate[0]/rate[1])
	}
	b.ReportMetric(median(rates), "placements/s")
	b.ReportMetric(median(ratios), "ratio")
}
