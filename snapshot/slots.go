package snapshot

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/berth/berth/placement"
)

// A slot represents one member incarnation in the index. Records refer to their owner by a
// four-byte slot number, so ending a member only has to update its slot. Each server numbers slots
// independently, and no replicated state depends on the numbers. A slot is only reused when no
// record refers to it.
type slot struct {
	member  *placement.Member // nil if the slot is free
	settled uint32            // number of records that refer to the slot, by phase
	pending uint32
	digest  uint64 // sum of the digests of those records
	hidden  bool   // the incarnation ended at or below the barrier, so its records are garbage
	kinds   *kindLoads
}

// kindLoads counts a slot's records by kind. An editor only modifies those of its own generation.
type kindLoads struct {
	gen  uint64
	list []kindLoad // sorted by kind
}

type kindLoad struct {
	kind KindNumber
	n    uint32
}

// count adds by, which may be negative, to the count of a kind.
func (s *slot) count(gen uint64, kind KindNumber, by int) {
	if s.kinds == nil || s.kinds.gen != gen {
		next := &kindLoads{gen: gen}
		if s.kinds != nil {
			next.list = slices.Clone(s.kinds.list)
		}
		s.kinds = next
	}
	i, ok := s.kinds.find(kind)
	if !ok {
		s.kinds.list = slices.Insert(s.kinds.list, i, kindLoad{kind: kind})
	}
	s.kinds.list[i].n += uint32(by)
	if s.kinds.list[i].n == 0 {
		s.kinds.list = slices.Delete(s.kinds.list, i, i+1)
	}
}

func (k *kindLoads) find(kind KindNumber) (int, bool) {
	return slices.BinarySearchFunc(k.list, kind, func(l kindLoad, kind KindNumber) int { return cmp.Compare(l.kind, kind) })
}

const slotBlockSize = 64

// slots is a copy-on-write array of slots.
type slots struct {
	count   int
	chunks  []*slotBlock
	rootGen uint64
}

type slotBlock struct {
	gen  uint64
	slot [slotBlockSize]slot
}

// at returns a slot for reading.
func (s *slots) at(i uint32) *slot { return &s.chunks[i/slotBlockSize].slot[i%slotBlockSize] }

// edit returns a slot for writing. It first copies the chunk if that belongs to an older
// generation.
func (s *slots) edit(gen uint64, i uint32) *slot {
	s.copyRoot(gen)
	c := s.chunks[i/slotBlockSize]
	if c.gen != gen {
		next := *c
		next.gen = gen
		c = &next
		s.chunks[i/slotBlockSize] = c
	}
	return &c.slot[i%slotBlockSize]
}

// add appends an empty slot and returns its number.
func (s *slots) add(gen uint64) uint32 {
	s.copyRoot(gen)
	if s.count%slotBlockSize == 0 {
		s.chunks = append(s.chunks, &slotBlock{gen: gen})
	}
	s.count++
	return uint32(s.count - 1)
}

func (s *slots) copyRoot(gen uint64) {
	if s.rootGen != gen {
		s.chunks = append(make([]*slotBlock, 0, len(s.chunks)+1), s.chunks...)
		s.rootGen = gen
	}
}

func incarnationKey(inc placement.Incarnation) string {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], uint64(inc))
	return string(b[:])
}
