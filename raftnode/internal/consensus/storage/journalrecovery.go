package storage

import (
	"fmt"
	"slices"
)

// recoveredRecord is a record reassembled from its valid blocks. A missing part is nil.
type recoveredRecord struct {
	from  uint64
	at    int // its first block
	parts [][]byte
}

func (f *recoveredRecord) complete() bool {
	return f != nil && !slices.ContainsFunc(f.parts, func(p []byte) bool { return p == nil })
}

// recover reads the ring and loads the entries that the store lacks into the tail.
func (j *journal) recover() error {
	list := map[uint64]*recoveredRecord{}
	if err := j.read(func(at int, block []byte) { j.seq = max(j.seq, addBlock(list, block, at)) }); err != nil {
		return fmt.Errorf("read %s: %w", j.path, err)
	}
	newest := j.seq
	if newest == 0 {
		return nil
	}
	// The latest record may be incomplete after a crash. It was then never acknowledged and nothing
	// follows it, so fall back to the previous record, unless the latest one says that no earlier
	// record is needed.
	if !list[newest].complete() && list[newest].from != newest {
		newest--
	}
	x := list[newest]
	if !x.complete() {
		if x == nil || newest != j.seq {
			return j.corruptRecordError(newest)
		}
		j.nextBlock = x.at
		return nil
	}
	last, err := j.store.LastIndex()
	if err != nil {
		return err
	}
	for n := x.from; n <= newest; n++ {
		r := list[n]
		if !r.complete() {
			return j.corruptRecordError(n)
		}
		logs, ok := decodeEntries(slices.Concat(r.parts...))
		if !ok {
			return j.corruptRecordError(n)
		}
		end := uint64(0)
		for _, l := range logs {
			end = l.Index
			if l.Index <= last {
				continue
			}
			if last != 0 && l.Index != last+1 {
				return &CorruptError{
					Path: j.path,
					What: fmt.Sprintf("journal continues at entry %d, but the log ends at %d", l.Index, last),
				}
			}
			j.tail, last = append(j.tail, l), l.Index
		}
		j.records = append(j.records, journalRecord{n, 2 * len(r.parts), end})
	}
	j.nextBlock = (x.at + 2*len(x.parts)) % journalBlocks
	return nil
}

// read calls f for each block of the file. f must not retain the block. read skips one unreadable
// block, like a corrupt one. It fails on a second, because the two could be both copies of one
// part.
func (j *journal) read(f func(at int, block []byte)) error {
	buf, missing := make([]byte, readBlocks*blockBytes), 0
	for first := 0; first < journalBlocks; first += readBlocks {
		_, failed := j.file.ReadAt(buf, int64(first)*blockBytes)
		for i := range readBlocks {
			at, block := first+i, buf[i*blockBytes:(i+1)*blockBytes]
			var err error
			if failed != nil {
				_, err = j.file.ReadAt(block, int64(at)*blockBytes)
			}
			if err == nil {
				f(at, block)
				continue
			}
			missing++
			if missing > 1 {
				return err
			}
		}
	}
	return nil
}

func (j *journal) corruptRecordError(seq uint64) error {
	return &CorruptError{Path: j.path, What: fmt.Sprintf("record %d is incomplete or invalid", seq)}
}

// addBlock validates a block, adds it to its record in list, and returns the record's sequence
// number. It returns zero if the block is invalid.
func addBlock(list map[uint64]*recoveredRecord, block []byte, at int) uint64 {
	var h blockHeader
	if !h.decode(block) {
		return 0
	}
	r := list[h.seq]
	if r == nil {
		r = &recoveredRecord{from: h.from, at: h.recordStart(at), parts: make([][]byte, h.parts)}
		list[h.seq] = r
	}
	if len(r.parts) != h.parts {
		return 0
	}
	r.parts[h.part] = append([]byte{}, block[headerBytes:headerBytes+h.length]...) // non-nil even if empty
	return h.seq
}
