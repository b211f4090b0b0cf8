package snapshot

import (
	"encoding/binary"
	"unsafe"

	"github.com/berth/berth/placement"
)

// record is one record in a page: two 64-bit words, followed by the key.
//
//	flags u8 · reason u8 · kind u16 · slot u32 │ epoch or removal index u64 │ packed UUID or string
type record []byte

const (
	recordHeaderBytes = 16
	packedRecordBytes = recordHeaderBytes + 16
)

// The bit layout of a record's first word. The kind and flagPacked belong to the key, so they are
// zero in a recordValue.
const (
	flagPhase    = 0b0000_0011 // placement.Phase
	flagDraining = 0b0000_0100
	flagPacked   = 0b0000_1000
	flagAttempt  = 4 // shift, 4 bits
	shiftReason  = 8
	shiftKind    = 16
	shiftSlot    = 32
	keyBits      = flagPacked | 0xffff<<shiftKind
)

// recordValue is a record without its key: an entry that refers to its owner by slot.
type recordValue struct {
	bits   uint64 // flags, reason and slot, laid out as in a record
	number uint64 // the epoch, or the removal index of a tombstone
}

// valueOf converts an entry whose owner has the given slot. A tombstone has no owner.
func valueOf(e placement.Entry, slot uint32) recordValue {
	if e.Phase == placement.Tombstone {
		return recordValue{bits: uint64(e.Phase), number: e.Removed}
	}
	s := recordValue{
		bits:   uint64(e.Phase) | uint64(e.Attempt)<<flagAttempt | uint64(e.Reason)<<shiftReason | uint64(slot)<<shiftSlot,
		number: uint64(e.Epoch),
	}
	if e.Draining {
		s.bits |= flagDraining
	}
	return s
}

func (s recordValue) phase() placement.Phase   { return placement.Phase(s.bits & flagPhase) }
func (s recordValue) draining() bool           { return s.bits&flagDraining != 0 }
func (s recordValue) attempt() uint8           { return uint8(s.bits) >> flagAttempt }
func (s recordValue) reason() placement.Reason { return placement.Reason(s.bits >> shiftReason) }
func (s recordValue) slot() uint32             { return uint32(s.bits >> shiftSlot) }

func (s recordValue) withSlot(slot uint32) recordValue {
	s.bits = s.bits&(1<<shiftSlot-1) | uint64(slot)<<shiftSlot
	return s
}

func (r record) value() recordValue {
	return recordValue{binary.LittleEndian.Uint64(r) &^ keyBits, binary.LittleEndian.Uint64(r[8:])}
}

// set overwrites the record's value and keeps its key.
func (r record) set(s recordValue) {
	binary.LittleEndian.PutUint64(r, binary.LittleEndian.Uint64(r)&keyBits|s.bits)
	binary.LittleEndian.PutUint64(r[8:], s.number)
}

// init writes a whole record. r must be k.size() bytes long.
func (r record) init(k *key, s recordValue) {
	head := s.bits | uint64(k.kind)<<shiftKind
	if k.packed {
		head |= flagPacked
		k.uuid.put(r[recordHeaderBytes:])
	} else {
		copy(r[recordHeaderBytes:], k.text)
	}
	binary.LittleEndian.PutUint64(r, head)
	binary.LittleEndian.PutUint64(r[8:], s.number)
}

// key returns the record's key. Its text aliases the record.
func (r record) key() key {
	k := key{kind: KindNumber(binary.LittleEndian.Uint16(r[2:])), packed: r.packed()}
	if b := r[recordHeaderBytes:]; k.packed {
		k.uuid = uuidOf(b)
	} else {
		k.text = unsafe.String(unsafe.SliceData(b), len(b))
	}
	return k
}

func (r record) packed() bool { return r[0]&flagPacked != 0 }

func (r record) has(k *key) bool {
	if KindNumber(binary.LittleEndian.Uint16(r[2:])) != k.kind || r.packed() != k.packed {
		return false
	}
	b := r[recordHeaderBytes:]
	if k.packed {
		return uuidOf(b) == k.uuid
	}
	return string(b) == k.text
}
