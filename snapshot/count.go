package snapshot

import "github.com/berth/berth/placement"

// CountKey stands for the placements that have the same kind, owner and phase.
type CountKey struct {
	Kind string
	// Owner is nil for tombstones. The caller must not modify it.
	Owner *placement.Member
	Phase placement.Phase
}

// Counters counts what [View.Placements] yields, by kind and owner. It leaves each key's phase zero.
// Its cost depends on the members, their kinds and the removals above the barrier, but not on the
// number of placements.
//
// ok is false while an incarnation that ended with pending placements is above the barrier. Only its
// settled placements are tombstones, and no counter has those by kind. Use [View.ScanCounts] then.
func (v *View) Counters() (counts map[CountKey]uint32, ok bool) {
	counts = map[CountKey]uint32{}
	for i := range v.slots.count {
		s := v.slots.at(uint32(i))
		if s.hidden || s.kinds == nil {
			continue
		}
		owner := s.member
		if owner.Ended != 0 {
			if s.pending > 0 {
				return nil, false
			}
			owner = nil
		}
		for _, load := range s.kinds.list {
			counts[CountKey{Kind: v.kindName(load.kind), Owner: owner}] += load.n
		}
	}
	for _, kind := range v.tombstoneKinds {
		counts[CountKey{Kind: v.kindName(kind)}]++
	}
	return counts, true
}

// ScanCounts is like [View.Scan], but adds the placements to counts. It copies no keys.
func (v *View) ScanCounts(f Filter, from Cursor, limit int, counts map[CountKey]uint32) (next Cursor, done bool) {
	return v.scan(from, limit, func(r record) bool {
		k := r.key()
		kind := v.kindName(k.kind)
		otherKind := f.Kind != "" && kind != f.Kind
		otherKey := f.Prefix != "" && !k.hasPrefix(f.Prefix)
		if otherKind || otherKey {
			return true
		}
		var e placement.Entry
		if owner := v.resolve(r.value(), &e); f.matches(&e, owner) {
			counts[CountKey{kind, owner, e.Phase}]++
		}
		return true
	})
}
