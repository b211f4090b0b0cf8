package snapshot

import (
	"unsafe"

	"github.com/berth/berth/placement"
)

// prefetchQueue holds the identities passed to Expect, with their precomputed keys and hashes.
type prefetchQueue struct {
	next, n int // items[next:n] have not been consumed
	items   [lookupGroupSize]struct {
		id   placement.Identity
		key  key
		hash uint64
	}
}

// Expect prefetches the memory that [Editor.Seek] and [Editor.Put] will need for the given
// identities. Cache misses dominate the cost of an update in a large index, and Expect overlaps
// them. It is optional and does not affect results.
//
// Pass the identities in the order of the Seek calls. Expect only uses the first 64, and it is
// harmless to include some that are never sought. Their strings must stay unchanged until the next
// call to Expect or [Editor.SetPosition].
func (e *Editor) Expect(ids []placement.Identity) {
	ids = ids[:min(len(ids), lookupGroupSize)]
	var g lookupPipeline
	x := &e.prefetched
	x.next, x.n = 0, 0
	for i, id := range ids {
		g.begin(&e.v, i, id)
		if g[i].chunk == nil {
			continue // the kind may be added before Seek
		}
		o := &x.items[x.n]
		o.id, o.key, o.hash = id, g[i].key, g[i].hash
		x.n++
	}
	g.load(len(ids))
	// An update copies the whole page and the whole chunk.
	for i := range g[:len(ids)] {
		if l := &g[i]; l.page != nil {
			prefetchAll(unsafe.Pointer(*l.chunk), chunkBytes)
			prefetchAll(unsafe.Pointer(l.page), l.page.size())
		}
	}
}

const chunkBytes = int(unsafe.Sizeof(chunk{}))

// take reports whether id is in the queue, and if so sets k and hash.
func (x *prefetchQueue) take(id placement.Identity, k *key, hash *uint64) bool {
	for i := x.next; i < x.n; i++ {
		if o := &x.items[i]; o.id == id {
			*k, *hash = o.key, o.hash
			x.next = i + 1
			return true
		}
	}
	return false
}

// reset empties the queue.
func (x *prefetchQueue) reset() { x.next, x.n = 0, 0 }
