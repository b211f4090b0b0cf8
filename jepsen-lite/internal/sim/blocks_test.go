package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
)

// Members and identities are blocked across a leader change. Watchers get the events, and
// everything works afterwards.
func TestRun_WatchersSeeBlocks(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	p := PlanOf(1) // for its clock rates
	p.Servers, p.Spares, p.Members, p.Length = 3, 0, 2, 20*time.Second
	p.Faults = []Fault{
		{Kind: Block, At: 4 * time.Second, For: 3 * time.Second, Hosts: []string{"m1"}},
		{Kind: BlockIdentity, At: 5 * time.Second, For: 6 * time.Second},
		{Kind: Kill, At: 6 * time.Second, For: time.Second, Hosts: []string{leaderNow}},
		{Kind: Block, At: 12 * time.Second, For: 3 * time.Second, Hosts: []string{"m2"}},
	}
	out := Run(t, p)
	for _, f := range out.Found {
		t.Error(f)
	}
	watched := func(kind, subject string) bool {
		return slices.ContainsFunc(out.History.Watches, func(x history.Timed[history.Watch]) bool {
			return x.V.Type == kind && (x.V.Member == subject || subject == "" && x.V.Identity != "")
		})
	}
	for _, subject := range []string{"m1", "m2", ""} {
		if !watched(replay.BlockAdded, subject) || !watched(replay.BlockRemoved, subject) {
			t.Errorf("no watcher saw %q blocked and unblocked", subject)
		}
	}
	if placed := slices.ContainsFunc(out.History.Holds, func(h history.Timed[history.Hold]) bool {
		return h.V.Member == "m1" && h.V.From > int64(8*time.Second)
	}); !placed {
		t.Error("m1 got no placement after its block")
	}
}
