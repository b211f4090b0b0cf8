package storage

import (
	"encoding/binary"
	"hash/crc32"
)

// blockHeader is the start of a journal block. It takes headerBytes, in little-endian order:
//
//	crc u32 │ magic u32 │ seq u64 │ from u64 │ part u16 │ parts u16 │ length u16 │ copy u16
//
// The checksum covers the rest of the block, including the padding after its data.
type blockHeader struct {
	seq    uint64 // the record's sequence number
	from   uint64 // that of the oldest record that may hold entries that bbolt lacks
	part   int    // which part of the record the block holds, counted from 0
	parts  int    // how many parts the record has
	length int    // the size of this part in bytes
	copy   int    // 0 or 1: a record is all its parts in order, and then all of them again
}

// encode writes the header to a block that already holds its data.
func (h *blockHeader) encode(block []byte) {
	binary.LittleEndian.PutUint32(block[4:], journalMagic)
	binary.LittleEndian.PutUint64(block[8:], h.seq)
	binary.LittleEndian.PutUint64(block[16:], h.from)
	binary.LittleEndian.PutUint16(block[24:], uint16(h.part))
	binary.LittleEndian.PutUint16(block[26:], uint16(h.parts))
	binary.LittleEndian.PutUint16(block[28:], uint16(h.length))
	binary.LittleEndian.PutUint16(block[30:], uint16(h.copy))
	binary.LittleEndian.PutUint32(block, crc32.Checksum(block[4:], castagnoli))
}

// decode reads the header of a block. It returns false if the block is unused, torn or corrupt.
func (h *blockHeader) decode(block []byte) (valid bool) {
	if binary.LittleEndian.Uint32(block[4:]) != journalMagic {
		return false
	}
	if binary.LittleEndian.Uint32(block) != crc32.Checksum(block[4:], castagnoli) {
		return false
	}
	h.seq = binary.LittleEndian.Uint64(block[8:])
	h.from = binary.LittleEndian.Uint64(block[16:])
	h.part = int(binary.LittleEndian.Uint16(block[24:]))
	h.parts = int(binary.LittleEndian.Uint16(block[26:]))
	h.length = int(binary.LittleEndian.Uint16(block[28:]))
	h.copy = int(binary.LittleEndian.Uint16(block[30:]))
	return h.part < h.parts && h.parts <= partsMax && h.length <= partBytes
}

// recordStart returns the position of the record's first block, if this block is at position at.
//
// For example, a record of three parts is the blocks 0 1 2 0 1 2, so four blocks precede the second
// copy of part 1. If that is at position 2, the record has wrapped around the ring, and starts at 1022.
func (h *blockHeader) recordStart(at int) int {
	preceding := h.copy*h.parts + h.part
	return (at - preceding + journalBlocks) % journalBlocks
}
