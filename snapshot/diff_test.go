package snapshot

import (
	"maps"
	"testing"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/placement"
)

// owned returns the entries of all identities that have an owner.
func owned(v *View) map[placement.Identity]placement.Entry {
	m := map[placement.Identity]placement.Entry{}
	for p := range v.Placements() {
		if p.Owner != nil {
			m[p.Identity] = p.Entry
		}
	}
	return m
}

// Applying the result of Diff to the first view gives the second, with no duplicate or spurious
// changes.
func TestDiff_TransformsView(t *testing.T) {
	seen := map[ChangeType]int{}
	for seed := range uint64(longtest.Rounds(20, 6)) {
		var views []*View
		run(t, seed, nil, func(v *View) { views = append(views, v) })
		for i := 0; i < len(views); i += 1 + len(views)/8 {
			for _, j := range []int{0, i, len(views) - 1} {
				from, to := views[i], views[j]
				state, want := owned(from), owned(to)
				changed := map[placement.Identity]bool{}
				for c := range Diff(from, to) {
					id := c.From.Identity
					if changed[id] || c.To.Identity != id {
						t.Fatalf("Diff reports %v twice, or pairs it with %v", id, c.To.Identity)
					}
					changed[id] = true
					seen[c.Type]++
					before, was := state[id]
					switch c.Type {
					case Placed:
						if was {
							t.Errorf("Diff reports %v as placed, but it had an owner", id)
						}
						state[id] = c.To.Entry
					case Removed:
						delete(state, id)
					default:
						same := c.From.Owner.ID == c.To.Owner.ID
						if !was || before != c.From.Entry || (c.Type == Moved) == same || c.Type == Confirmed && before.Epoch != c.To.Entry.Epoch {
							t.Errorf("%v: type %v does not fit the change from %+v to %+v", id, c.Type, c.From, c.To)
						}
						state[id] = c.To.Entry
					}
				}
				for id, e := range state {
					if !changed[id] && e != want[id] && (e.Owner != want[id].Owner || e.Epoch != want[id].Epoch || e.Phase != want[id].Phase) {
						t.Errorf("Diff misses that %v changed from %+v to %+v", id, e, want[id])
					}
					state[id] = want[id] // ignore changes that do not affect ownership, such as draining
				}
				if !maps.Equal(state, want) {
					t.Fatalf("seed %d: from view %d to %d: %d placements, want %d", seed, i, j, len(state), len(want))
				}
			}
		}
	}
	for c := Placed; c <= Confirmed; c++ {
		if seen[c] == 0 {
			t.Errorf("no history had a change of type %v", c)
		}
	}
}
