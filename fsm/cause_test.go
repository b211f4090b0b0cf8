package fsm

import (
	"strings"
	"testing"

	"github.com/berth/berth/snapshot"
)

// Operators read the cause of each event.
func TestCause_EveryChangeHasAName(t *testing.T) {
	m := New(snapshot.Empty())
	m.Observed = true
	seen := map[Cause]bool{CauseSetHealth: true} // rare in a random log
	for _, l := range randomLog(t, 1, 2500) {
		out, err := m.Apply(l.index, l.term, l.data)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range out.Changes {
			seen[c.Cause] = true
		}
	}
	for cause := range seen {
		if strings.ContainsAny(cause.String(), "0123456789") {
			t.Errorf("a change has the cause %q, want a name", cause)
		}
	}
}
