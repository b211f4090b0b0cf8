package api

import (
	"strings"
	"testing"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// Below the finalized level, the view does not show that a kind waits after an outage.
func TestKindWaitsFor_StartedBelowMinimum(t *testing.T) {
	for level, want := range map[uint32]bool{fsm.LifecycleLevel: true, fsm.OfferLevel: false} {
		m := newStepped(t)
		for _, body := range []fsm.Body{
			&fsm.RegisterServer{Server: snapshot.Server{Name: "s1", Incarnation: "x", FeatureLevel: level}},
			&fsm.SetFeatureLevel{Level: level},
			&fsm.Place{Identity: m.id},
			&fsm.SetKind{Kind: "cart", Settings: placement.KindSettings{MinMembers: 3}},
		} {
			m.do(fsm.Command{Body: body})
		}
		if got := kindWaitsFor(m.Publish(), "cart"); strings.Contains(got, "3 eligible members") != want {
			t.Errorf("level %d: got %q, want the minimum named: %t", level, got, want)
		}
	}
}
