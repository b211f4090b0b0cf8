package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// Members place identities on themselves while one of them crashes, and the leader changes.
func TestPinning(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	p := Plan{Seed: 1, Servers: 3, Members: 3, Clients: 1, Length: 5 * time.Second, Latency: time.Millisecond, Tail: 1, Rates: map[string]int64{}}
	p.pinning, p.MemberTTL = true, 2*time.Second
	for _, h := range p.allHosts() {
		p.Rates[h] = 100
	}
	p.Faults = []Fault{
		{Kind: Crash, At: time.Second, For: 3 * time.Second, Hosts: []string{"m1"}},
		{Kind: Transfer, At: 2 * time.Second},
	}
	out := Run(t, p)
	if len(out.Found) > 0 || !out.Replayed {
		t.Errorf("got violations %q and replayed = %t, want none and true", out.Found, out.Replayed)
	}
	if !slices.ContainsFunc(out.events, func(e history.Event) bool { return e.Watch != nil && e.Watch.Pinned }) {
		t.Error("no watch has seen a pinned placement")
	}
}
