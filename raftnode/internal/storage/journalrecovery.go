package storage

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
)

// found is a record as it is read: its parts, as far as they are whole.
type found struct {
	from  uint64
	at    int // its first block
	parts [][]byte
}

func (f *found) whole() bool {
	return f != nil && !slices.ContainsFunc(f.parts, func(p []byte) bool { return p == nil })
}

// recover reads the records, and keeps the entries that the store lacks.
func (j *journal) recover() error {
	list := map[uint64]*found{}
	if err := j.read(func(at int, block []byte) { j.number = max(j.number, take(list, block, at)) }); err != nil {
		return fmt.Errorf("read %s: %w", j.path, err)
	}
	newest := j.number
	if newest == 0 {
		return nil
	}
	// The newest one may have been cut short: then it was not waited for, and nothing was written behind it. It may be the first that counts.
	if !list[newest].whole() && list[newest].from != newest {
		newest--
	}
	x := list[newest]
	if !x.whole() {
		if x == nil || newest != j.number {
			return j.damaged(newest)
		}
		j.next = x.at
		return nil
	}
	last, err := j.store.LastIndex()
	if err != nil {
		return err
	}
	for n := x.from; n <= newest; n++ {
		r := list[n]
		if !r.whole() {
			return j.damaged(n)
		}
		logs, ok := decodeEntries(slices.Concat(r.parts...))
		if !ok {
			return j.damaged(n)
		}
		end := uint64(0)
		for _, l := range logs {
			if end = l.Index; l.Index <= last {
				continue
			}
			if last != 0 && l.Index != last+1 {
				return &CorruptError{Path: j.path, What: fmt.Sprintf("it goes on at entry %d, and the log ends at %d", l.Index, last)}
			}
			j.tail, last = append(j.tail, l), l.Index
		}
		j.records = append(j.records, record{n, 2 * len(r.parts), end})
	}
	j.next = (x.at + 2*len(x.parts)) % journalBlocks
	return nil
}

// read gives each block of the file to f, with its number; f may not keep it. One block that the disk does not give is like a damaged one, and is left out; of several
// both copies may be among them.
func (j *journal) read(f func(at int, block []byte)) error {
	some, missing := make([]byte, readBlocks*blockBytes), 0
	for first := 0; first < journalBlocks; first += readBlocks {
		_, failed := j.file.ReadAt(some, int64(first)*blockBytes)
		for i := range readBlocks {
			at, block := first+i, some[i*blockBytes:(i+1)*blockBytes]
			var err error
			if failed != nil {
				_, err = j.file.ReadAt(block, int64(at)*blockBytes)
			}
			if err == nil {
				f(at, block)
			} else if missing++; missing > 1 {
				return err
			}
		}
	}
	return nil
}

func (j *journal) damaged(number uint64) error {
	return &CorruptError{Path: j.path, What: fmt.Sprintf("record %d is not whole", number)}
}

// take adds a block to the record that it is part of, and returns its number; zero when the block is not whole.
func take(list map[uint64]*found, block []byte, at int) uint64 {
	if binary.LittleEndian.Uint32(block[4:]) != journalMagic || binary.LittleEndian.Uint32(block) != crc32.Checksum(block[4:], castagnoli) {
		return 0
	}
	number, from := binary.LittleEndian.Uint64(block[8:]), binary.LittleEndian.Uint64(block[16:])
	of := func(at int) int { return int(binary.LittleEndian.Uint16(block[at:])) }
	part, parts, n, second := of(24), of(26), of(28), of(30)
	if part >= parts || parts > partsMax || n > partBytes {
		return 0
	}
	r := list[number]
	if r == nil {
		r = &found{from: from, at: (at - part - second*parts + 2*journalBlocks) % journalBlocks, parts: make([][]byte, parts)}
		list[number] = r
	}
	if len(r.parts) != parts {
		return 0
	}
	r.parts[part] = append([]byte{}, block[headerBytes:headerBytes+n]...) // not nil, also when it is empty
	return number
}
