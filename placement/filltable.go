package placement

import "slices"

// FillTable makes the first choices of [Balanced] for a series of displaced identities of one kind. It
// reads each member's load once, and ranks only the members that are equally empty. It is not safe for
// concurrent use.
type FillTable struct {
	members  []*Member // those that are not full, sorted by name
	fills    []fill    // of each of members
	emptiest *RendezvousTable
}

// NewFillTable returns the table of candidates, which must be sorted by name. loads has their
// identities of the kind. q decides which are full, for the life of the table.
func NewFillTable(q *Query, candidates []*Member, loads map[Incarnation]uint32) *FillTable {
	t := &FillTable{members: slices.DeleteFunc(slices.Clone(candidates), q.Full)}
	t.fills = make([]fill, len(t.members))
	for i, m := range t.members {
		t.fills[i] = fill{loads[m.Incarnation], m.Weight}
	}
	t.findEmptiest()
	return t
}

// Choose returns what [Balanced.Choose] returns for the first attempt of a displaced identity.
func (t *FillTable) Choose(q *Query) Choice {
	return q.newChoice(t.emptiest.best(rendezvousKey(q.Identity)), len(t.members), ReasonEmptiest)
}

// Add counts one more identity on m, if the table has that member.
func (t *FillTable) Add(m *Member) {
	i := slices.Index(t.members, m)
	if i < 0 {
		return
	}
	t.fills[i].owned++
	t.emptiest.remove(m)
	if len(t.emptiest.members) == 0 {
		t.findEmptiest()
	}
}

func (t *FillTable) findEmptiest() {
	var tied []*Member
	var least fill
	for i, f := range t.fills {
		order := f.compare(least)
		if i == 0 || order < 0 {
			least, tied = f, tied[:0]
		} else if order > 0 {
			continue
		}
		tied = append(tied, t.members[i])
	}
	t.emptiest = NewRendezvousTable(tied)
}

// remove takes m out of a table that is not shared. Afterwards, only best may be called.
func (t *RendezvousTable) remove(m *Member) {
	i := slices.Index(t.members, m)
	if i < 0 {
		return
	}
	t.members = slices.Delete(t.members, i, i+1)
	t.hashes = slices.Delete(t.hashes, i, i+1)
	for group, end := range t.groupEnds {
		if end > i {
			t.groupEnds[group]--
		}
	}
	// A group that has become empty ends at zero, or where the previous one does.
	t.groupEnds = slices.DeleteFunc(slices.Compact(t.groupEnds), func(end int) bool { return end == 0 })
}
