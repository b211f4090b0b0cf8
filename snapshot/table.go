package snapshot

import "math/bits"

const (
	// Page pointers are stored in a three-level tree: root, branch, chunk. The first change to a
	// page in a generation copies its chunk (136 bytes) and its branch (520 bytes). Larger nodes
	// would cost more to copy than the page. Smaller ones would need more levels, and each level
	// adds a memory load to every lookup.
	chunkPages   = 1 << chunkBits
	chunkBits    = 4
	branchChunks = 1 << branchBits
	branchBits   = 6
	branchPages  = chunkPages * branchChunks

	// pageTargetBytes is the target mean page size, about seven UUIDs. Each update copies a page,
	// and a small page keeps the tags and the record in adjacent cache lines. Smaller pages would
	// add overhead: a pointer, a head and size-class rounding for each.
	pageTargetBytes = 256

	// bucketsMax limits what a snapshot header alone can make the decoder allocate, to 1 MiB. It is
	// far above the size of an index that fits in memory.
	bucketsMax = 1 << 28
)

// table is the index: a copy-on-write map from keys to records that uses linear hashing (Litwin
// 1980). Each bucket is one page. The bucket of a hash depends only on the hash and the number of
// buckets, which grows and shrinks by one, so the table is never rehashed as a whole.
//
// A table is a value, and copies share their pages. Mutating methods only write to pages, chunks,
// branches and roots of generation gen, which no published view references.
type table struct {
	seed    uint64
	buckets int
	mask    uint64 // see bucketMask
	records int
	bytes   int64 // total size of all pages
	root    []*branch
	rootGen uint64
}

type branch struct {
	gen   uint64
	chunk [branchChunks]*chunk
}

type chunk struct {
	gen  uint64
	page [chunkPages]*page
}

// emptyChunk and emptyBranch are shared placeholders for nodes without pages. They belong to no
// generation, so they are always copied before a write.
var (
	emptyChunk  = &chunk{}
	emptyBranch = func() *branch {
		b := &branch{}
		for i := range b.chunk {
			b.chunk[i] = emptyChunk
		}
		return b
	}()
)

// bucketMask returns the smallest mask of low bits that can address n buckets.
func bucketMask(n int) uint64 { return 1<<bits.Len(uint(n-1)) - 1 }

// bucket returns the bucket of a hash: its masked low bits, or one bit fewer if that bucket does
// not exist yet.
func (t *table) bucket(hash uint64) int {
	i := hash & t.mask
	// Avoid an unpredictable branch: exists is all ones if bucket i exists, and zero otherwise.
	exists := uint64(int64(i-uint64(t.buckets)) >> 63)
	return int(i & (exists | t.mask>>1))
}

func (t *table) setBuckets(n int) { t.buckets, t.mask = n, bucketMask(n) }

func (t *table) page(i int) *page { return t.chunk(i).page[uint(i)%chunkPages] }

// chunk returns the chunk that holds the page of bucket i.
func (t *table) chunk(i int) *chunk {
	return t.root[uint(i)/branchPages].chunk[uint(i)/chunkPages%branchChunks]
}

// get returns the page for a key and the offset of its record, which is zero if there is no record.
func (t *table) get(hash uint64, k *key) (*page, int) {
	if t.buckets == 0 {
		return nil, 0
	}
	p := t.page(t.bucket(hash))
	return p, p.find(tagOf(hash), k)
}

func tagOf(hash uint64) byte { return byte(hash >> 56) }

// pageRef returns a writable reference to the page pointer of bucket i. It copies any node on the
// path that belongs to an older generation.
func (t *table) pageRef(gen uint64, i int) **page {
	if t.rootGen != gen {
		t.root = append(make([]*branch, 0, len(t.root)+1), t.root...)
		t.rootGen = gen
	}
	b := t.root[i/branchPages]
	if b.gen != gen {
		next := *b
		next.gen = gen
		b = &next
		t.root[i/branchPages] = b
	}
	c := b.chunk[i/chunkPages%branchChunks]
	if c.gen != gen {
		next := *c
		next.gen = gen
		c = &next
		b.chunk[i/chunkPages%branchChunks] = c
	}
	return &c.page[i%chunkPages]
}

// setPage replaces the page of a bucket.
func (t *table) setPage(gen uint64, i int, p *page) {
	at := t.pageRef(gen, i)
	if old := *at; old != nil {
		t.bytes -= int64(old.size())
		t.records -= old.count()
	}
	if p != nil {
		t.bytes += int64(p.size())
		t.records += p.count()
	}
	*at = p
}

// put sets the value of a key. was and at are an optional hint from an earlier get or put. put
// returns the record's page and offset, or nil and zero after inserting a new record.
func (t *table) put(gen, hash uint64, k *key, s recordValue, was *page, at int) (*page, int) {
	if t.buckets == 0 {
		t.grow(gen)
	}
	b := t.bucket(hash)
	p := t.page(b)
	if p != was || at == 0 {
		at = p.find(tagOf(hash), k)
	}
	if at == 0 {
		t.setPage(gen, b, p.with(gen, tagOf(hash), k, s))
		if t.needsSplit() {
			t.split(gen)
		}
		return nil, 0
	}
	if p.gen() != gen {
		p = p.clone(gen)
		*t.pageRef(gen, b) = p
	}
	p.set(at, s)
	return p, at
}

// needsSplit reports whether the mean page size exceeds the target.
func (t *table) needsSplit() bool {
	return t.bytes > int64(t.buckets)*pageTargetBytes && t.buckets < bucketsMax
}

// remove deletes the records in bucket b for which drop returns true, and returns their number.
func (t *table) remove(gen uint64, b int, drop func(record) bool) int {
	p := t.page(b)
	if p == nil {
		return 0
	}
	var buf [64]bool
	keep, n := buf[:0], 0
	for i := range p.count() {
		dropped := drop(p.record(i))
		keep = append(keep, !dropped)
		if dropped {
			n++
		}
	}
	if n == 0 {
		return 0
	}
	t.setPage(gen, b, p.filter(gen, keep))
	// Merge only below a third of the target, so that small fluctuations do not cause repeated
	// splits and merges.
	if t.buckets > 1 && t.bytes < int64(t.buckets)*pageTargetBytes/3 {
		t.merge(gen)
	}
	return n
}

// grow appends an empty bucket.
func (t *table) grow(gen uint64) {
	if t.buckets%branchPages == 0 {
		t.root = append(append(make([]*branch, 0, len(t.root)+1), t.root...), emptyBranch)
		t.rootGen = gen
	}
	t.setBuckets(t.buckets + 1)
}

// split appends a bucket and moves records into it from the one bucket that it splits off from.
func (t *table) split(gen uint64) {
	from := t.buckets &^ (1 << (bits.Len(uint(t.buckets)) - 1)) // the new bucket's number without its top bit
	t.grow(gen)
	to := t.buckets - 1
	p := t.page(from)
	if p == nil {
		return
	}
	var buf [2][64]bool
	stay, move := buf[0][:0], buf[1][:0]
	for i := range p.count() {
		k := p.record(i).key()
		stays := t.bucket(k.hash(t.seed)) == from
		stay, move = append(stay, stays), append(move, !stays)
	}
	t.setPage(gen, to, p.filter(gen, move))
	t.setPage(gen, from, p.filter(gen, stay))
}

// merge reverses split: it removes the last bucket and moves its records back.
func (t *table) merge(gen uint64) {
	last := t.buckets - 1
	into := last &^ (1 << (bits.Len(uint(last)) - 1))
	a, b := t.page(into), t.page(last)
	t.setPage(gen, last, nil)
	t.setPage(gen, into, joinPages(gen, a, b))
	t.setBuckets(t.buckets - 1)
	if t.buckets%branchPages == 0 {
		t.root = t.root[: len(t.root)-1 : len(t.root)-1]
	}
}
