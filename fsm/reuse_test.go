package fsm

import (
	"fmt"
	"testing"

	"github.com/berth/berth/snapshot"
)

// A recycled slice is reused and holds no stale changes.
func TestMachine_ReusesChanges(t *testing.T) {
	m := New(snapshot.Empty())
	m.Observed = true
	plain := New(snapshot.Empty())
	plain.Observed = true
	for _, l := range randomLog(t, 3, 600) {
		got, err := m.Apply(l.index, l.term, l.data)
		if err != nil {
			t.Fatal(err)
		}
		want, err := plain.Apply(l.index, l.term, l.data)
		if err != nil {
			t.Fatal(err)
		}
		if a, b := fmt.Sprintf("%+v", words(got.Changes)), fmt.Sprintf("%+v", words(want.Changes)); a != b {
			t.Fatalf("at index %d: %s, want %s", l.index, a, b)
		}
		m.Reuse(got)
		if got.Changes != nil {
			t.Fatal("Reuse left Output.Changes set, want nil")
		}
	}
	if len(m.spares) == 0 || len(m.spares) > sparesMax {
		t.Errorf("got %d spare slices, want 1 to %d", len(m.spares), sparesMax)
	}
}

// words formats changes without their pointers.
func words(changes []Change) (list []string) {
	for _, c := range changes {
		list = append(list, fmt.Sprint(c.Type, c.Cause, c.Position, c.Request, c.Identity, c.Before, c.Entry, c.Member != nil, c.Former != nil, c.Failed != nil, c.Session))
	}
	return list
}
