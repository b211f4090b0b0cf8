package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// Two servers are replaced concurrently under load. Their replacements have the whole state and
// serve requests.
func TestRun_ReplacesServers(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	p := PlanOf(1) // for its clock rates
	p.Servers, p.Length, p.SnapshotEntries, p.Patient = 3, 25*time.Second, 100, "s3"
	for _, s := range []string{"s1", "s2", "s3", "s4", "s5", "locker-s1", "locker-s2", "locker-s3"} {
		p.Rates[s] = p.Rates["s1"]
	}
	p.Spares, p.Faults = 2, []Fault{
		{Kind: Replace, At: 5 * time.Second, For: 15 * time.Second, Hosts: []string{"s1"}},
		{Kind: Replace, At: 5500 * time.Millisecond, For: 15 * time.Second, Hosts: []string{"s2"}},
		{Kind: Kill, At: 22 * time.Second, For: time.Second, Hosts: []string{leaderNow}},
	}
	out := Run(t, p)
	for _, f := range out.Found {
		t.Error(f)
	}
	final := out.History.FinalServers()
	if !slices.Equal(final, []string{"s3", "s4", "s5"}) {
		t.Errorf("final servers = %v, want [s3 s4 s5]", final)
	}
	for _, s := range final {
		if !slices.ContainsFunc(out.History.Digests, func(d history.Timed[history.Digest]) bool { return d.V.Server == s && d.V.Final }) {
			t.Errorf("no final digest of %s", s)
		}
	}
	if !slices.ContainsFunc(out.History.Ops, func(op history.Op) bool { return op.Client == "reader-s5" && op.Outcome == history.OutcomeOK }) {
		t.Error("s5 served no read to its pinned client")
	}
}
