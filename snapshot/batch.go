package snapshot

import (
	"unsafe"

	"github.com/berth/berth/placement"
)

// lookupGroupSize is the number of lookups that LookupBatch interleaves. A CPU can have 10 to 50
// memory loads in flight, so a smaller group would not keep it busy. The intermediate state of a
// larger group would not fit in the L1 cache.
const lookupGroupSize = 64

// LookupBatch looks up the Identity of each element and fills in its Entry and Owner. In a large
// index it is about three times as fast as calling [View.Lookup] in a loop, because it overlaps the
// cache misses. It takes no lock and does not allocate.
func (v *View) LookupBatch(of []Placement) {
	for len(of) > 0 {
		n := min(len(of), lookupGroupSize)
		v.lookupGroup(of[:n])
		of = of[n:]
	}
}

// lookupGroup prefetches the records of up to lookupGroupSize identities and then reads them.
func (v *View) lookupGroup(of []Placement) {
	var g lookupPipeline
	for i := range of {
		g.begin(v, i, of[i].Identity)
	}
	g.load(len(of))
	for i := range of {
		p, l := &of[i], &g[i]
		p.Entry, p.Owner = placement.Entry{}, nil
		if at := l.page.find(tagOf(l.hash), &l.key); at != 0 {
			p.Owner = v.resolve(l.page.value(at), &p.Entry)
		}
	}
}

// lookupPipeline interleaves several lookups: all of them complete one step before any starts the
// next. Each step does little more than prefetch the memory for the following step, so the CPU has
// many loads in flight.
type lookupPipeline [lookupGroupSize]struct {
	key    key
	hash   uint64
	bucket uint
	chunk  **chunk // address of the chunk pointer; nil if the key cannot exist
	ref    **page
	page   *page
}

// begin hashes the key of the i-th lookup and prefetches its chunk pointer.
func (g *lookupPipeline) begin(v *View, i int, id placement.Identity) {
	kind, ok := v.kinds.get(id.Kind)
	if !ok || v.table.buckets == 0 {
		return
	}
	l := &g[i]
	l.hash = l.key.set(kind, id.Key, v.table.seed)
	l.bucket = uint(v.table.bucket(l.hash))
	l.chunk = &v.table.root[l.bucket/branchPages].chunk[l.bucket/chunkPages%branchChunks]
	prefetch(unsafe.Pointer(l.chunk))
}

// load prefetches, for the first n lookups, the page pointer, then the page header, then the
// record.
// It prefetches only those two cache lines of each page, because a CPU has about 16 loads in
// flight, and prefetching whole pages is slower.
func (g *lookupPipeline) load(n int) {
	of := g[:n]
	for i := range of {
		if l := &of[i]; l.chunk != nil {
			l.ref = &(*l.chunk).page[l.bucket%chunkPages]
			prefetch(unsafe.Pointer(l.ref))
		}
	}
	for i := range of {
		if l := &of[i]; l.ref != nil && *l.ref != nil {
			l.page = *l.ref
			prefetch(unsafe.Pointer(l.page))
		}
	}
	for i := range of {
		if l := &of[i]; l.page != nil {
			prefetch(unsafe.Add(unsafe.Pointer(l.page), l.page.candidate(tagOf(l.hash))))
		}
	}
}
