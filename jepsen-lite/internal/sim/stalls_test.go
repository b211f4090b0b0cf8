package sim

import (
	"slices"
	"testing"
)

// About one seed in three has stalls, from the start of the run, however short the run is.
func TestPlanOf_StallFrequency(t *testing.T) {
	stalls := 0
	for seed := range uint64(300) {
		p := PlanOf(seed).Until(1)
		if i := slices.IndexFunc(p.Faults, func(f Fault) bool { return f.Kind == Stall }); i >= 0 {
			stalls++
			if f := p.Faults[i]; f.At != 0 || f.Closing {
				t.Errorf("seed %d: got %v, want a stall from the start", seed, f)
			}
		}
	}
	if stalls < 80 || stalls > 120 {
		t.Errorf("%d of 300 seeds have stalls, want 80 to 120", stalls)
	}
}

// Only berth's own code stalls, not its dependencies or test support.
func TestIsProductCode(t *testing.T) {
	for function, want := range map[string]bool{
		"github.com/berth/berth/raftnode.(*Node).group":                                          true,
		"github.com/berth/berth/raftnode/internal/consensus/raftgroup.(*Group).WhileLeads.func1": true,
		"github.com/berth/berth/raftnode/raftnodetest.(*Network).Cut":                            false,
		"github.com/berth/berth/jepsen-lite/internal/sim.(*world).takes":                         false,
		"github.com/berth/berth/lookupclient.(*Client).Lookup":                                   true,
		"github.com/hashicorp/raft.(*Raft).Leader":                                                      false,
		"google.golang.org/grpc/internal/transport.(*http2Client).Close":                                false,
		"": false,
	} {
		pauses := false
		for range 100 {
			pauses = pauses || stallDuration(function) > 0
		}
		if pauses != want {
			t.Errorf("%q: %v, want %v", function, pauses, want)
		}
	}
}
