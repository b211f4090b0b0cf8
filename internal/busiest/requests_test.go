package busiest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/placement"
)

func TestRequests_Report(t *testing.T) {
	var r Requests
	busy := placement.Identity{Kind: "cart", Key: "busy"}
	r.Observe(busy) // before it is selected
	r.Select([]string{"cart"}, 0)
	for i := range 5000 {
		r.Observe(busy)
		r.Observe(placement.Identity{Kind: "cart", Key: fmt.Sprint(i)})
		r.Observe(placement.Identity{Kind: "room", Key: "1"})
	}
	r.Select([]string{"cart", "user"}, time.Second)
	for i, want := range []struct{ count, of uint64 }{{10_000, 10_000}, {0, 10_000}, {0, 0}} {
		const period = keyPeriodTTLs * time.Second
		got := r.Report(time.Duration(i+1)*period, time.Second)[0]
		if got.Count != want.count || got.BusiestOf != want.of || got.Period.AsDuration() != period {
			t.Errorf("report %d: got %v, want %+v in %v", i, got, want, period)
		}
		if want.of > 0 && (len(got.Busiest) != reportedKeysMax || got.Busiest[0].Key != "busy" || got.Busiest[0].Count < 4980) {
			t.Errorf("report %d: got %v, want %d keys, the first with about 5,000 requests", i, got.Busiest, reportedKeysMax)
		}
	}
	r.Select(nil, time.Minute)
	if got := r.Report(time.Hour, time.Second); got != nil {
		t.Errorf("got %v without a selected kind, want nothing", got)
	}
}

func TestRequests_LongKeys(t *testing.T) {
	var r Requests
	kinds := []string{"a", "b", "c"}
	r.Select(kinds, 0)
	for i := range 300 {
		r.Observe(placement.Identity{Kind: kinds[i%3], Key: fmt.Sprint(i, strings.Repeat("x", 500))})
	}
	for _, report := range r.Report(time.Second, time.Second) {
		if size := proto.Size(report); size > reportedBytesMax/3 || len(report.Busiest) == 0 {
			t.Errorf("got %d keys in %d bytes, want some in at most %d", len(report.Busiest), size, reportedBytesMax/3)
		}
	}
}

func BenchmarkRequests_Observe(b *testing.B) {
	keys := make([]string, 10_000)
	for i := range keys {
		keys[i] = fmt.Sprint(i)
	}
	for name, kinds := range map[string][]string{"off": nil, "on": {"cart"}} {
		b.Run(name, func(b *testing.B) {
			var r Requests
			r.Select(kinds, 0)
			b.RunParallel(func(pb *testing.PB) {
				for i := 0; pb.Next(); i++ {
					r.Observe(placement.Identity{Kind: "cart", Key: keys[i%len(keys)]})
				}
			})
		})
	}
}
