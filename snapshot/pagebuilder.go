package snapshot

// pageBuilder fills an empty table from records that arrive in bucket order.
type pageBuilder struct {
	t      *table
	gen    uint64
	layout table // an empty table with the file's bucket count, to map hashes to buckets

	bucket int // the bucket being filled
	tags   []byte
	buf    []byte // the bucket's records, concatenated
	ends   []int  // end offset of each record in buf
	mixed  bool
}

func newPageBuilder(t *table, gen uint64, buckets int) pageBuilder {
	b := pageBuilder{t: t, gen: gen}
	b.layout.setBuckets(buckets)
	return b
}

// add copies one record into the table. It returns a description of the problem, or "".
func (b *pageBuilder) add(hash uint64, k *key, s recordValue) string {
	if b.layout.buckets == 0 {
		return "file has placements but no buckets"
	}
	i := b.layout.bucket(hash)
	if i < b.bucket {
		return "placements are not in bucket order"
	}
	if i > b.bucket {
		b.flush()
		b.bucket = i
	}
	tag := tagOf(hash)
	for j, other := range b.tags {
		if other == tag && b.record(j).has(k) {
			return "duplicate placement"
		}
	}
	at, size := len(b.buf), k.size()
	b.buf = append(b.buf, make([]byte, size)...)
	record(b.buf[at:]).init(k, s)
	b.tags = append(b.tags, tag)
	b.ends = append(b.ends, len(b.buf))
	b.mixed = b.mixed || !k.packed
	return ""
}

func (b *pageBuilder) record(i int) record {
	from := 0
	if i > 0 {
		from = b.ends[i-1]
	}
	return b.buf[from:b.ends[i]]
}

func (b *pageBuilder) flush() {
	if len(b.tags) == 0 {
		return
	}
	b.grow(b.bucket + 1)
	f := startPage(b.gen, len(b.tags), b.mixed, len(b.buf))
	for i, tag := range b.tags {
		f.add(tag, b.record(i))
	}
	b.t.setPage(b.gen, b.bucket, f.page)
	b.tags, b.buf, b.ends, b.mixed = b.tags[:0], b.buf[:0], b.ends[:0], false
}

// grow extends the table to at least n buckets.
func (b *pageBuilder) grow(n int) {
	t := b.t
	t.rootGen = b.gen
	for len(t.root)*branchPages < n {
		t.root = append(t.root, emptyBranch)
	}
	t.setBuckets(max(t.buckets, n))
}

// finish extends the table to the file's bucket count. It then splits buckets until pages have the
// target size, because the file may come from a version that used larger pages.
func (b *pageBuilder) finish() {
	b.flush()
	b.grow(b.layout.buckets)
	for b.t.needsSplit() {
		b.t.split(b.gen)
	}
}
