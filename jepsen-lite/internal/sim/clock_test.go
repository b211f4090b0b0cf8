package sim

import (
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A clock jumps with its host and keeps its rate. The clocks of other hosts are unaffected.
func TestClock_JumpAffectsOneHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{
			Plan:   Plan{Rates: map[string]int64{"s1": 80, "locker-s1": 90, "m1": 100}},
			jumped: map[string]*atomic.Int64{"s1": {}, "m1": {}},
		}
		clocks := map[string]func() time.Duration{"s1": w.clock("s1", "s1"), "locker-s1": w.clock("locker-s1", "s1"), "reader-s1": w.clock("reader-s1", "s1"), "m1": w.clock("m1", "m1")}
		before := map[string]time.Duration{}
		for name, clock := range clocks {
			before[name] = clock()
		}
		w.inject(Fault{Kind: Jump, Hosts: []string{"s1"}, Delay: 7 * time.Second})
		time.Sleep(10 * time.Second)
		for name, want := range map[string]time.Duration{"s1": 15 * time.Second, "locker-s1": 16 * time.Second, "reader-s1": 15 * time.Second, "m1": 10 * time.Second} {
			if got := clocks[name]() - before[name]; got != want {
				t.Errorf("the clock of %s advanced by %v, want %v", name, got, want)
			}
		}
		if apart := before["m1"] - before["s1"]; apart < 365*24*time.Hour {
			t.Errorf("two clocks are %v apart, want at least a year", apart)
		}
	})
}

// A member and a server are partitioned for longer than their leases. If all clocks stay within the
// drift bound, as in every seed's plan, all guarantees hold. Otherwise the checkers find the
// violation.
func TestRun_DetectsExcessiveSkew(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, x := range []struct {
		name  string
		rates map[string]int64 // clocks that do not run at the real rate
		jumps time.Duration    // forward jump of the leader's clock
		// breaks lists the only checkers that may report a violation, and the first of them must.
		// If it is empty, all guarantees must hold.
		breaks []string
	}{
		{"within", map[string]int64{"m1": 81, "s3": 81}, 0, nil},
		{"member is slow", map[string]int64{"m1": 10}, 0, []string{"owner"}},
		{"server is slow", map[string]int64{"s3": 10}, 0, []string{"order", "linearizable", "lock"}},
		{"leader jumps", nil, 10 * time.Second, []string{"owner", "lock", "order", "linearizable"}},
	} {
		t.Run(x.name, func(t *testing.T) {
			p := Plan{Seed: 1, Servers: 3, Members: 2, Clients: 1, Length: 13 * time.Second, Latency: time.Millisecond, Tail: 1, Rates: map[string]int64{}}
			for _, h := range p.allHosts() {
				p.Rates[h] = 100
			}
			maps.Copy(p.Rates, x.rates)
			p.Faults = []Fault{
				{Kind: Transfer, At: 2 * time.Second, Hosts: []string{"s1"}},
				{Kind: Isolate, At: 3 * time.Second, For: 10 * time.Second, Hosts: []string{"m1"}},
				{Kind: Strand, At: 3 * time.Second, For: 10 * time.Second, Hosts: []string{"s3"}},
				{Kind: Jump, At: 3200 * time.Millisecond, Hosts: []string{leaderNow}, Delay: x.jumps},
			}
			var by []string
			for _, line := range Run(t, p).Found {
				checker, _, says := strings.Cut(line, ": false: ")
				switch {
				case says && slices.Contains(x.breaks, checker):
					by = append(by, checker)
				case x.breaks == nil || !strings.Contains(line, " wrote to "): // the resource rejects such writes
					t.Error(line)
				}
			}
			if x.breaks != nil && !slices.Contains(by, x.breaks[0]) {
				t.Errorf("want a violation from %s, got some from %v", x.breaks[0], by)
			}
		})
	}
}
