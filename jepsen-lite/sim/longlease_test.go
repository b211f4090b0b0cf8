package sim

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/internal/testseed"
	"github.com/berth/berth/jepsen-lite/history"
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
