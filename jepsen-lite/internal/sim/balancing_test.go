package sim

import (
	"testing"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// A member crashes and returns empty, and the leader changes. The run ends only once that member
// has an always-on counter, which takes a move by requests.
func TestBalancing(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	p := Plan{Seed: 1, Servers: 3, Members: 3, Clients: 1, Length: 30 * time.Second, Latency: time.Millisecond, Tail: 1, Rates: map[string]int64{}}
	p.Counters, p.MemberTTL = true, 2*time.Second
	p.balanced = []string{kinds[0], kinds[1], history.CounterKind, history.AlwaysOnKind}
	for _, h := range p.allHosts() {
		p.Rates[h] = 100
	}
	p.Faults = []Fault{
		{Kind: Crash, At: time.Second, For: 4 * time.Second, Hosts: []string{"m1"}},
		{Kind: Transfer, At: 6 * time.Second},
	}
	out := Run(t, p)
	t.Logf("longest wait: %v", out.Slowest)
	if len(out.Found) > 0 || !out.Replayed {
		t.Errorf("got violations %q and replayed = %t, want none and true", out.Found, out.Replayed)
	}
}
