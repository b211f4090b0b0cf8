package sim

import (
	"testing"
	"time"
)

// Members hand their counters over in a rolling update, while the leader crashes and one of them is cut off.
func TestHandOver(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	p := Plan{Seed: 1, Servers: 3, Members: 3, Clients: 1, Length: 16 * time.Second, Latency: time.Millisecond, Tail: 1, Rates: map[string]int64{}}
	p.Counters, p.HandOver = true, 2*time.Second
	for _, h := range p.allHosts() {
		p.Rates[h] = 100
	}
	const intoHandOver = 5 * time.Millisecond
	for i := range 7 {
		at, member := time.Duration(2*i+2)*time.Second, p.hosts("m", p.Members)[i%p.Members]
		p.Faults = append(p.Faults, Fault{Kind: Restart, At: at, For: 100 * time.Millisecond, Hosts: []string{member}})
	}
	p.Faults = append(p.Faults,
		Fault{Kind: Crash, At: 10*time.Second + intoHandOver, For: time.Second, Hosts: []string{leaderNow}},
		Fault{Kind: Isolate, At: 14*time.Second + intoHandOver, For: 2 * time.Second, Hosts: []string{"m1"}},
	)
	out := Run(t, p)
	if t.Logf("%d identities were handed over", out.handedOver); len(out.Found) > 0 || out.handedOver == 0 {
		t.Errorf("got the violations %q, want none, and at least one identity handed over", out.Found)
	}
}
