package sim

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

// After a seed's own faults, all servers are down for half a lease. A member is then partitioned for
// longer than its lease.
func TestLongLease(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	seed := cmp.Or(*first, testseed.Get(t))
	for range *seeds {
		for isLong(PlanOf(seed)) {
			seed++
		}
		p := PlanOf(seed).Until(20 * time.Second)
		p.MemberTTL = time.Minute
		p.Timers = true
		outage := Fault{Kind: KillAll, At: endOf(p.Faults) + 10*time.Second, For: 30 * time.Second}
		lost := Fault{Kind: Isolate, At: outage.At + outage.For + 10*time.Second, For: 80 * time.Second, Hosts: []string{"m1"}}
		p.Faults = append(p.Faults, outage, lost)
		p.Length = endOf(p.Faults)
		out := Run(t, p)
		t.Logf("seed %d: %v, %d faults, %d operations", seed, out.Lived.Round(time.Second), len(p.Faults), len(out.History.Ops))
		for _, f := range out.Found {
			t.Errorf("seed %d: %s", seed, f)
		}
		late := int64(outage.At + outage.For - 5*time.Second)
		heldLate := func(h history.Timed[history.Hold]) bool {
			return h.V.Identity != "" && h.V.From < late && h.V.To > late
		}
		if !slices.ContainsFunc(out.History.Holds, heldLate) {
			t.Errorf("seed %d: no activation ran late in the outage", seed)
		}
		seed++
	}
}

// The alarms that become due in an outage run soon after it.
func TestLongLease_Alarms(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	p := PlanOf(IncidentSeed(0)) // for its accurate clocks
	p.MemberTTL, p.Timers = time.Minute, true
	outage := Fault{Kind: KillAll, At: 10 * time.Second, For: 30 * time.Second}
	p.Faults = []Fault{outage}
	p.Length = endOf(p.Faults)
	out := Run(t, p)
	for _, f := range out.Found {
		t.Error(f)
	}
	end, older, delayed := outage.At+outage.For, map[string]bool{}, 0
	for _, w := range out.History.Writes {
		switch at := time.Duration(w.At); {
		case !history.IsTimer(w.V.Resource):
		case at < end:
			older[w.V.Resource] = true
		case older[w.V.Resource]:
			delayed++
			if at-end > history.RecoveryLimit {
				t.Errorf("%s was called %v after the outage, want at most %v", w.V.Resource, at-end, history.RecoveryLimit)
			}
		}
	}
	if delayed == 0 {
		t.Error("no alarm became due in the outage")
	}
}
