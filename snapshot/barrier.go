package snapshot

import (
	"slices"

	"github.com/berth/berth/placement"
)

// SetBarrier advances the barrier to log index b, which declares that all removals up to b are
// permanently visible on every server. The removed identities read as Absent immediately, and
// [Editor.Collect] frees their records later. The barrier never moves backward. SetBarrier reports
// whether it completed any removal.
func (e *Editor) SetBarrier(b uint64) (completed bool) {
	if b <= e.v.Barrier {
		return false
	}
	e.v.Barrier = b
	n := 0
	for ; n < len(e.tombstones) && e.tombstones[n].at <= b; n++ {
		g := &e.tombstones[n]
		e.v.recordsDigest -= g.digest
		e.collectable = append(e.collectable, g.hashes...)
		e.v.tombstoneKinds = e.v.tombstoneKinds[len(g.hashes):]
	}
	e.tombstones = slices.Delete(e.tombstones, 0, n)
	completed = n > 0
	for n = 0; n < len(e.endedMembers) && e.endedMembers[n].at <= b; n++ {
		e.hide(e.endedMembers[n].slot)
	}
	e.endedMembers = slices.Delete(e.endedMembers, 0, n)
	return completed || n > 0
}

// hide marks all records of an ended incarnation as garbage and removes them from the digest.
func (e *Editor) hide(i uint32) {
	s := e.v.slots.edit(e.v.gen, i)
	s.hidden = true
	e.v.recordsDigest -= s.digest
	s.digest = 0
	s.kinds = nil
	e.garbage += int(s.settled) + int(s.pending)
	e.freeIfUnused(i)
}

// addTombstone tracks a removal above the barrier.
func (e *Editor) addTombstone(at, hash, digest uint64, kind KindNumber) {
	e.v.tombstoneKinds = append(e.v.tombstoneKinds, kind)
	n := len(e.tombstones)
	if n == 0 || e.tombstones[n-1].at != at {
		e.tombstones = append(e.tombstones, tombstoneGroup{at: at})
		n++
	}
	g := &e.tombstones[n-1]
	g.digest += digest
	g.hashes = append(g.hashes, hash)
}

func (e *Editor) oldestRemoval() uint64 {
	var oldest uint64
	if len(e.tombstones) > 0 {
		oldest = e.tombstones[0].at
	}
	if len(e.endedMembers) > 0 && (oldest == 0 || e.endedMembers[0].at < oldest) {
		oldest = e.endedMembers[0].at
	}
	return oldest
}

// Collect frees garbage records, visiting at most the given number of buckets. It changes nothing
// that readers or the digest can observe, so replicas may call it at different times.
func (e *Editor) Collect(buckets int) {
	for ; buckets > 0 && len(e.collectable) > 0; buckets-- {
		n := len(e.collectable) - 1
		hash := e.collectable[n]
		e.collectable = e.collectable[:n]
		if e.v.table.buckets > 0 {
			e.collectBucket(e.v.table.bucket(hash))
		}
	}
	for ; buckets > 0 && e.garbage > 0; buckets-- {
		if e.gcCursor >= e.v.table.buckets {
			e.gcCursor = 0
		}
		e.collectBucket(e.gcCursor)
		e.gcCursor++
	}
}

func (e *Editor) collectBucket(b int) {
	var owners []uint32
	e.v.table.remove(e.v.gen, b, func(r record) bool {
		s := r.value()
		if !e.v.isGarbage(s) {
			return false
		}
		if s.phase() != placement.Tombstone {
			slot := e.v.slots.edit(e.v.gen, s.slot())
			if s.phase() == placement.Pending {
				slot.pending--
			} else {
				slot.settled--
			}
			e.garbage--
			owners = append(owners, s.slot())
		}
		return true
	})
	for _, i := range owners {
		e.freeIfUnused(i)
	}
}

// rebuildSlotLists derives the ended members, the free slots and the garbage count from the view.
func (e *Editor) rebuildSlotLists() {
	for i := range uint32(e.v.slots.count) {
		s := e.v.slots.at(i)
		switch {
		case s.member == nil:
			e.free = append(e.free, i)
		case s.hidden:
			e.garbage += int(s.settled) + int(s.pending)
		case !s.member.State.Alive():
			e.endedMembers = append(e.endedMembers, endedMember{s.member.Ended, i})
		}
	}
	slices.SortFunc(e.endedMembers, func(a, b endedMember) int { return compare(a.at, b.at) })
}

// rebuildTombstones derives the pending and the collectable tombstones from the view.
func (e *Editor) rebuildTombstones() {
	groups := map[uint64]*tombstoneGroup{}
	kinds := map[uint64][]KindNumber{} // by the index of removal, like groups
	for r := range e.v.storedRecords() {
		s := r.value()
		if s.phase() != placement.Tombstone {
			continue
		}
		k := r.key()
		hash := k.hash(e.v.table.seed)
		if s.number <= e.v.Barrier {
			e.collectable = append(e.collectable, hash)
			continue
		}
		g := groups[s.number]
		if g == nil {
			g = &tombstoneGroup{at: s.number}
			groups[s.number] = g
		}
		g.digest += e.v.recordDigest(hash, s)
		g.hashes = append(g.hashes, hash)
		kinds[s.number] = append(kinds[s.number], k.kind)
	}
	for _, g := range groups { // any order: sorted below
		e.tombstones = append(e.tombstones, *g)
	}
	slices.SortFunc(e.tombstones, func(a, b tombstoneGroup) int { return compare(a.at, b.at) })
	e.v.tombstoneKinds = nil // a decoded view has them in the order of its file
	for _, g := range e.tombstones {
		e.v.tombstoneKinds = append(e.v.tombstoneKinds, kinds[g.at]...)
	}
}

func compare(a, b uint64) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	}
	return 0
}
