package placement

import (
	"cmp"
	"slices"
)

// RendezvousTable makes the choices of [Rendezvous] among a fixed list of candidates. It is several
// times as fast for many members, because it scans an array of hashes and takes one logarithm per
// distinct weight. It is immutable and safe for concurrent use.
type RendezvousTable struct {
	candidates []*Member // sorted by name
	members    []*Member // the candidates, sorted by weight and then by name
	hashes     []uint64  // memberKey of each of members
	groupEnds  []int     // where each run of equal weights ends in members
}

// NewRendezvousTable returns the table of candidates, which must be sorted by name. The caller must
// not modify the slice while it uses the table.
func NewRendezvousTable(candidates []*Member) *RendezvousTable {
	t := &RendezvousTable{candidates: candidates, members: candidates, hashes: make([]uint64, len(candidates))}
	byWeight := func(a, b *Member) int { return cmp.Compare(a.Weight, b.Weight) }
	if !slices.IsSortedFunc(candidates, byWeight) {
		t.members = slices.Clone(candidates)
		slices.SortStableFunc(t.members, byWeight)
	}
	for i, m := range t.members {
		t.hashes[i] = m.key()
		if i+1 == len(t.members) || t.members[i+1].Weight != m.Weight {
			t.groupEnds = append(t.groupEnds, i+1)
		}
	}
	return t
}

// Choose returns what [Rendezvous.Choose] returns for the table's candidates.
func (t *RendezvousTable) Choose(q *Query) Choice {
	key := rendezvousKey(q.Identity)
	if q.Attempt == 0 {
		best := t.best(key)
		if best != nil && !q.Full(best) && t.anotherHasRoom(q, best) {
			return Choice{Owner: best.Incarnation, Reason: ReasonRendezvous}
		}
	}
	return q.chooseByRank(t.candidates, key, ReasonRendezvous)
}

// anotherHasRoom reports whether a member other than chosen is not full. The reason of a choice depends
// on that.
func (t *RendezvousTable) anotherHasRoom(q *Query, chosen *Member) bool {
	return slices.ContainsFunc(t.members, func(m *Member) bool { return m != chosen && !q.Full(m) })
}

// best returns the member with the shortest wait for key, or nil if there is none.
func (t *RendezvousTable) best(key uint64) *Member {
	var best score
	from := 0
	for _, end := range t.groupEnds {
		i, u := highestMix(key, t.hashes[from:end])
		if s := (score{u, t.members[from+i]}); best.member == nil || s.less(best) {
			best = s
		}
		from = end
	}
	return best.member
}

// highestMix returns the first position in hashes at which mix is highest, and that value.
func highestMix(key uint64, hashes []uint64) (at int, highest uint64) {
	for i, hash := range hashes {
		if u := mix(key, hash); u > highest {
			at, highest = i, u
		}
	}
	return at, highest
}
