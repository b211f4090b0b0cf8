package snapshot

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"unsafe"
)

// A page holds the records of one bucket in a single pointer-free block of memory, so the garbage
// collector does not scan it and copying it is one memmove. There are three layouts.
//
// A packed page, the common case, holds only packed UUIDs, in records of 32 bytes:
//
//	head u64 │ tag × count, pad to 32 │ record × count
//
// Its size is one of the Go allocator's size classes and it is 32-byte aligned, so no record
// straddles a cache line.
//
// A mixed page holds at least one other key. It stores the offset of each record and of the end of
// the last one, in bytes from the start of the page:
//
//	head u64 │ tag × count, pad to 8 │ offset u16 × (count + 1) │ records
//
// A wide page is a mixed page that is too large for 16-bit offsets. Its offsets have 64 bits, and
// its count is in the word before the head. Wide pages only occur if keys are chosen to collide,
// which requires the hash seed. A snapshot file reveals that seed.
//
// A tag is the top byte of a key's hash. A lookup compares many tags in parallel and reads only the
// records whose tag matches. The head is
//
//	bits 0–12 count, all ones if wide · bit 13 mixed · bits 14–63 the generation that wrote it
//
// A page is only modified while it belongs to the editor's current generation, so published pages
// never change. Pages are referenced by a pointer to the head, because a slice would take three
// words instead of one.
type page struct {
	head uint64
	// The tags and records follow in the same allocation.
}

const (
	pageHeadBytes = 8
	// pageBytesMax is the size of the largest page with 16-bit offsets.
	pageBytesMax = 1<<16 - 1

	headCount    = 1<<13 - 1
	headMixed    = 1 << 13
	headGenShift = 14
)

// offsetsAt returns the position of the offset array in a mixed page of n records.
func offsetsAt(n int) int { return pageHeadBytes + (n+7)&^7 }

// recordsAt returns the position of the first record in a page of n records.
func recordsAt(n int, mixed bool) int {
	if mixed {
		return offsetsAt(n) + 2*(n+1)
	}
	return packedAt(n)
}

// packedAt is recordsAt for a packed page.
func packedAt(n int) int { return (pageHeadBytes + n + 31) &^ 31 }

// fits reports whether n records with the given total size fit in a page that is not wide.
func fits(n int, mixed bool, records int) bool { return recordsAt(n, mixed)+records <= pageBytesMax }

// newPage allocates a page for n records with the given total size. The caller writes the records.
func newPage(gen uint64, n int, mixed bool, records int) *page {
	if !fits(n, mixed, records) {
		at := offsetsAt(n) + 8*(n+1)
		p := pageIn(make([]uint64, 1+(at+records+7)/8), true)
		p.head = gen<<headGenShift | headMixed | headCount
		*p.wideCount() = uint64(n)
		p.putOffset(0, at)
		return p
	}
	p := pageIn(make([]uint64, (recordsAt(n, mixed)+records+7)/8), false)
	p.head = gen<<headGenShift | uint64(n)
	if mixed {
		p.head |= headMixed
		p.putOffset(0, recordsAt(n, true))
	}
	return p
}

// pageIn returns the page stored in words. The head of a wide page is the second word.
func pageIn(words []uint64, wide bool) *page {
	if wide {
		return (*page)(unsafe.Pointer(&words[1]))
	}
	return (*page)(unsafe.Pointer(&words[0]))
}

func (p *page) count() int {
	if p.wide() {
		return int(*p.wideCount())
	}
	return int(p.head & headCount)
}

func (p *page) wide() bool         { return p.head&headCount == headCount }
func (p *page) wideCount() *uint64 { return (*uint64)(unsafe.Add(unsafe.Pointer(p), -8)) }
func (p *page) mixed() bool        { return p.head&headMixed != 0 }
func (p *page) gen() uint64        { return p.head >> headGenShift }

// size returns the size of the page in bytes.
func (p *page) size() int {
	n := p.count()
	if p.mixed() {
		return p.offset(n)
	}
	return packedAt(n) + n*packedRecordBytes
}

// bytes returns n bytes of the page at an offset. It does not check bounds.
func (p *page) bytes(at, n int) []byte {
	return unsafe.Slice((*byte)(unsafe.Add(unsafe.Pointer(p), at)), n)
}

// word returns the eight bytes at an offset.
func (p *page) word(at int) uint64 {
	return binary.LittleEndian.Uint64((*[8]byte)(unsafe.Add(unsafe.Pointer(p), at))[:])
}

func (p *page) uint16At(at int) uint16 {
	return binary.LittleEndian.Uint16((*[2]byte)(unsafe.Add(unsafe.Pointer(p), at))[:])
}

// offset returns the offset of the i-th record of a mixed page, which is also the end of the
// previous one.
func (p *page) offset(i int) int {
	if p.wide() {
		return int(p.word(offsetsAt(p.count()) + 8*i))
	}
	return int(p.uint16At(offsetsAt(p.count()) + 2*i))
}

func (p *page) putOffset(i, at int) {
	if p.wide() {
		binary.LittleEndian.PutUint64(p.bytes(offsetsAt(p.count())+8*i, 8), uint64(at))
		return
	}
	binary.LittleEndian.PutUint16(p.bytes(offsetsAt(p.count())+2*i, 2), uint16(at))
}

func (p *page) tags() []byte { return p.bytes(pageHeadBytes, p.count()) }

// record returns the i-th record. The caller may only modify it if the page belongs to the editor's
// generation.
func (p *page) record(i int) record {
	if p.mixed() {
		at := p.offset(i)
		return p.bytes(at, p.offset(i+1)-at)
	}
	return p.bytes(packedAt(p.count())+i*packedRecordBytes, packedRecordBytes)
}

// memory returns the page's whole allocation.
func (p *page) memory() []uint64 {
	words := (p.size() + 7) / 8
	if p.wide() {
		return unsafe.Slice(p.wideCount(), 1+words)
	}
	return unsafe.Slice(&p.head, words)
}

func (p *page) clone(gen uint64) *page {
	q := pageIn(slices.Clone(p.memory()), p.wide())
	q.head = gen<<headGenShift | p.head&(1<<headGenShift-1)
	return q
}

// matchTags compares tag with the 16 tags starting at from, and returns a bit for each match. It
// can return false positives. It is branch-free: page contents are unpredictable, and a
// mispredicted branch would keep the CPU from starting the next lookup while it waits for the page.
func (p *page) matchTags(tag byte, from int) uint32 {
	const each = 0x0101010101010101
	all := each * uint64(tag)
	a := p.word(pageHeadBytes+from) ^ all
	b := p.word(pageHeadBytes+8+from) ^ all
	// Set the top bit of each zero byte. Bytes above the first zero byte may be false positives.
	a, b = (a-each)&^a&(0x80*each), (b-each)&^b&(0x80*each)
	// Gather those bits into a mask: the multiplication moves each to a distinct position.
	return (uint32(a>>7*0x0102040810204080>>56) | uint32(b>>7*0x0102040810204080>>48)&0xff00) & (1<<uint(p.count()-from) - 1)
}

// find returns the offset of the record with key k, or zero if there is none.
func (p *page) find(tag byte, k *key) int {
	if k.packed {
		return p.findUUID(tag, k.kind, k.uuid)
	}
	if p == nil || !p.mixed() {
		return 0
	}
	return p.findMixed(tag, k)
}

// findMixed is find for a mixed page.
func (p *page) findMixed(tag byte, k *key) int {
	for from := 0; from < p.count(); from += 16 {
		for matches := p.matchTags(tag, from); matches != 0; matches &= matches - 1 {
			if i := from + bits.TrailingZeros32(matches); p.record(i).has(k) {
				return p.offset(i)
			}
		}
	}
	return 0
}

// findUUID is find for a packed key.
func (p *page) findUUID(tag byte, kind KindNumber, u uuid) int {
	if p == nil {
		return 0
	}
	if p.mixed() {
		return p.findMixed(tag, &key{kind: kind, packed: true, uuid: u})
	}
	for from := 0; from < p.count(); from += 16 {
		for matches := p.matchTags(tag, from); matches != 0; matches &= matches - 1 {
			at := packedAt(p.count()) + (from+bits.TrailingZeros32(matches))*packedRecordBytes
			if p.word(at+recordHeaderBytes) == u.lo && p.word(at+recordHeaderBytes+8) == u.hi && KindNumber(p.uint16At(at+2)) == kind {
				return at
			}
		}
	}
	return 0
}

// candidate returns the offset of the record that most likely has the tag, for prefetching. The
// page must not be empty.
func (p *page) candidate(tag byte) int {
	i := bits.TrailingZeros32(p.matchTags(tag, 0) | 1<<31)
	if i >= p.count() {
		i = 0
	}
	if p.mixed() {
		return p.offset(i)
	}
	return packedAt(p.count()) + i*packedRecordBytes
}

// value returns the value of the record at an offset.
func (p *page) value(at int) recordValue { return recordValue{p.word(at) &^ keyBits, p.word(at + 8)} }

// set overwrites the value of the record at an offset.
func (p *page) set(at int, s recordValue) { record(p.bytes(at, recordHeaderBytes)).set(s) }

// with returns a copy of p, in generation gen, with one more record.
func (p *page) with(gen uint64, tag byte, k *key, s recordValue) *page {
	if p == nil {
		f := startPage(gen, 1, !k.packed, k.size())
		f.next(tag, k.size()).init(k, s)
		return f.page
	}
	n := p.count()
	if k.packed && !p.mixed() && fits(n+1, false, (n+1)*packedRecordBytes) {
		q := newPage(gen, n+1, false, (n+1)*packedRecordBytes)
		copy(q.tags(), p.tags())
		q.tags()[n] = tag
		copy(q.bytes(packedAt(n+1), n*packedRecordBytes), p.bytes(packedAt(n), n*packedRecordBytes))
		q.record(n).init(k, s)
		return q
	}
	f := startPage(gen, n+1, true, p.recordsBytes()+k.size())
	for i, tag := range p.tags() {
		f.add(tag, p.record(i))
	}
	f.next(tag, k.size()).init(k, s)
	return f.page
}

// recordsBytes returns the total size of the records.
func (p *page) recordsBytes() int {
	if p.mixed() {
		return p.size() - p.offset(0)
	}
	return p.count() * packedRecordBytes
}

// filter returns a copy of p, in generation gen, with only the records selected by keep. It returns
// nil if there are none.
func (p *page) filter(gen uint64, keep []bool) *page {
	n, size, mixed := 0, 0, false
	for i, keep := range keep {
		if keep {
			r := p.record(i)
			n, size, mixed = n+1, size+len(r), mixed || !r.packed()
		}
	}
	if n == 0 {
		return nil
	}
	f := startPage(gen, n, mixed, size)
	for i, tag := range p.tags() {
		if keep[i] {
			f.add(tag, p.record(i))
		}
	}
	return f.page
}

// joinPages returns a page in generation gen with the records of a and b, or nil if there are none.
func joinPages(gen uint64, a, b *page) *page {
	n, size, mixed := 0, 0, false
	for _, p := range []*page{a, b} {
		if p != nil {
			n, size, mixed = n+p.count(), size+p.recordsBytes(), mixed || p.mixed()
		}
	}
	if n == 0 {
		return nil
	}
	f := startPage(gen, n, mixed, size)
	for _, p := range []*page{a, b} {
		if p == nil {
			continue
		}
		for i, tag := range p.tags() {
			f.add(tag, p.record(i))
		}
	}
	return f.page
}

// pageWriter fills a new page with records, in order.
type pageWriter struct {
	page  *page
	i, at int
}

// startPage allocates a page for n records with the given total size and returns its writer.
func startPage(gen uint64, n int, mixed bool, records int) pageWriter {
	f := pageWriter{page: newPage(gen, n, mixed, records), at: packedAt(n)}
	if f.page.mixed() {
		f.at = f.page.offset(0)
	}
	return f
}

// next reserves and returns the space for the next record.
func (f *pageWriter) next(tag byte, size int) record {
	f.page.tags()[f.i] = tag
	r := f.page.bytes(f.at, size)
	f.i++
	f.at += size
	if f.page.mixed() {
		f.page.putOffset(f.i, f.at)
	}
	return r
}

func (f *pageWriter) add(tag byte, r record) { copy(f.next(tag, len(r)), r) }
