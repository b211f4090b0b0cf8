package runner

import (
	"strings"
	"testing"

	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// Kind settings and blocks that a restore loses are reported too.
func TestDifferences_KindsAndBlocks(t *testing.T) {
	with := func(id string, change func(*snapshot.Editor) error) *snapshot.View {
		e := snapshot.NewEditor(snapshot.Empty())
		e.SetCluster(snapshot.Cluster{ID: id})
		must.Succeed(t, change(e))
		return e.Publish()
	}
	nothing := func(*snapshot.Editor) error { return nil }
	for what, change := range map[string]func(*snapshot.Editor) error{
		"note": func(e *snapshot.Editor) error { return e.SetKind("note", placement.KindSettings{Attempts: 7}) },
		"m1": func(e *snapshot.Editor) error {
			return e.PutBlock(snapshot.Block{Subject: snapshot.Subject{Member: "m1"}})
		},
	} {
		old := with("old", change)
		if _, differs := differences(old, with("new", change)); differs != nil {
			t.Errorf("%s restored: differences = %q, want none", what, differs)
		}
		if _, differs := differences(old, with("new", nothing)); len(differs) != 1 || !strings.Contains(differs[0], what) {
			t.Errorf("%s lost: differences = %q, want it named", what, differs)
		}
	}
}

// A snapshot lists an incarnation that has ended until the barrier passes its end. The new cluster
// may do that before it is compared.
func TestDifferences_OnlyLiveMembersMustSurvive(t *testing.T) {
	old := snapshot.NewEditor(snapshot.Empty())
	old.SetCluster(snapshot.Cluster{ID: "old"})
	old.Join(&placement.Member{ID: "alive", Incarnation: 1, State: placement.MemberLive})
	old.Join(&placement.Member{ID: "ended", Incarnation: 2, State: placement.MemberLive})
	old.End(2, placement.MemberExpired)

	_, differs := differences(old.Publish(), snapshot.Empty())
	if len(differs) != 1 || !strings.Contains(differs[0], "alive") {
		t.Errorf("differences = %q, want only the member alive", differs)
	}
}
