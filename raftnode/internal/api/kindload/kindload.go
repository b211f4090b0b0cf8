// Package kindload counts the placements of each kind, for the metrics and the console. It adds up
// the counters that a view keeps for each member, so its cost depends on the number of members and
// of the kinds that they host, and not on the number of placements.
package kindload

import (
	"cmp"
	"slices"

	"github.com/berth/berth/snapshot"
)

// Total is the number of settled and pending placements of one kind.
type Total struct {
	Kind       string `json:"kind"`
	Placements uint64 `json:"placements"`
}

// Totals returns a Total for each kind that an alive member hosts: the largest first, and equal
// ones by name.
func Totals(v *snapshot.View) []Total {
	counts := map[string]uint64{}
	for m := range v.Members() {
		if !m.State.Alive() {
			continue
		}
		for _, kind := range m.Kinds {
			counts[kind] += uint64(v.MemberKindLoad(m.Incarnation, kind))
		}
	}
	totals := make([]Total, 0, len(counts))
	for kind, n := range counts {
		totals = append(totals, Total{kind, n})
	}
	slices.SortFunc(totals, func(a, b Total) int {
		return cmp.Or(cmp.Compare(b.Placements, a.Placements), cmp.Compare(a.Kind, b.Kind))
	})
	return totals
}

// Split returns the first n totals, and the number of placements in the others.
func Split(totals []Total, n int) (first []Total, rest uint64) {
	n = min(n, len(totals))
	for _, t := range totals[n:] {
		rest += t.Placements
	}
	return totals[:n], rest
}
