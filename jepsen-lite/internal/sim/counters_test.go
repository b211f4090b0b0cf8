package sim

import (
	"strings"
	"testing"
	"time"
)

// A member crashes, and another is cut off. Requests that run inside their activation lose no
// update. Those that only check ownership before a fenced write do, and only that is reported.
func TestCounters(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, unclaimed := range []bool{false, true} {
		p := Plan{Seed: 1, Servers: 3, Members: 3, Clients: 1, Length: 12 * time.Second, Latency: time.Millisecond, Tail: 1, Rates: map[string]int64{}}
		p.Counters, p.Unclaimed = true, unclaimed
		for _, h := range p.allHosts() {
			p.Rates[h] = 100
		}
		p.Faults = []Fault{
			{Kind: Crash, At: 2 * time.Second, For: 8 * time.Second, Hosts: []string{"m1"}},
			{Kind: Isolate, At: 4 * time.Second, For: 7 * time.Second, Hosts: []string{"m2"}},
		}
		found := Run(t, p).Found
		if lost := len(found) == 1 && strings.Contains(found[0], "lost update"); lost != unclaimed || len(found) > 0 && !lost {
			t.Errorf("unclaimed %t: violations = %q, want a lost update only if unclaimed", unclaimed, found)
		}
	}
}
