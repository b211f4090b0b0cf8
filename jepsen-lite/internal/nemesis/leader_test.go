package nemesis

import (
	"maps"
	"testing"
)

func TestLeaderFaults_CheckLeaderChange(t *testing.T) {
	for _, tt := range []struct {
		fault      Fault
		cut        map[string]bool
		mustChange bool
	}{
		{Fault{Kind: SlowLeader}, nil, true},
		{Fault{Kind: OneWayLink, Target: Leader}, map[string]bool{"s2>s1": true}, false},
		{Fault{Kind: OneWayLink, Target: Follower}, map[string]bool{"s1>s2": true}, false},
	} {
		for _, changes := range []bool{false, true} {
			w := newFakeWorld()
			b := begin(t, w, Step{Fault: tt.fault})
			if got := w.links(); !maps.Equal(got, tt.cut) {
				t.Errorf("%v: got links %v, want %v", tt.fault, got, tt.cut)
			}
			if changes {
				w.leader = "s3"
			}
			if err := b.End(t.Context()); (err == nil) != (changes == tt.mustChange) {
				t.Errorf("%v, leader changed %t: got error %v, want one: %t", tt.fault, changes, err, changes != tt.mustChange)
			}
			if len(w.state) > 0 || len(w.links()) > 0 {
				t.Errorf("%v left %v %v, want nothing", tt.fault, w.state, w.links())
			}
		}
	}
}
