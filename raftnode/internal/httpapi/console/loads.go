package console

import (
	"encoding/json"
	"net/http"
	"slices"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/kindload"
	"github.com/berth/berth/snapshot"
)

// kindsMax is how many kinds the members page shows separately. It has a color for each.
const kindsMax = 8

// loads is the response at /console/loads. Only the console of the same binary reads it, so it is
// not part of the API.
type loads struct {
	// Kinds holds the largest kinds that the caller may see, or the one that the request names.
	Kinds []kindload.Total `json:"kinds"`
	// Members has, for each alive incarnation, its number of placements of each of Kinds.
	Members map[placement.Incarnation][]uint32 `json:"members"`
	// Rest has its number of placements of all other kinds, unless the request names a kind.
	Rest map[placement.Incarnation]uint32 `json:"rest"`
}

func serveLoads(w http.ResponseWriter, r *http.Request, v *snapshot.View) {
	caller, only := access.CallerOf(r.Context()), r.URL.Query().Get("kind")
	visible := slices.DeleteFunc(kindload.Totals(v), func(t kindload.Total) bool {
		otherKind := only != "" && t.Kind != only
		return !caller.MayUse(t.Kind) || otherKind
	})
	resp := loads{Members: map[placement.Incarnation][]uint32{}, Rest: map[placement.Incarnation]uint32{}}
	resp.Kinds, _ = kindload.Split(visible, kindsMax)
	for m := range v.Members() {
		if !m.State.Alive() {
			continue
		}
		counts, rest := make([]uint32, len(resp.Kinds)), v.Owned(m.Incarnation)
		for i, t := range resp.Kinds {
			counts[i] = v.MemberKindLoad(m.Incarnation, t.Kind)
			rest -= counts[i]
		}
		resp.Members[m.Incarnation] = counts
		if only == "" && rest > 0 {
			resp.Rest[m.Incarnation] = rest
		}
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(resp) // fails only if the client has left
}
