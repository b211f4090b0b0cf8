package snapshot

import (
	"hash/maphash"
	"math/bits"
	"unsafe"
)

// resultIndex finds the retained result of a request in an editor's queue of results. It is a hash
// table whose chains link the results by serial number, newest first. A chain ends at the first
// number that is no longer in the queue, so discarding results does not touch the index.
//
// The seed is random, so that clients cannot choose request IDs that share a chain. No result
// depends on it. Call rebuild before any other method.
type resultIndex struct {
	seed   maphash.Seed
	newest uint32       // number of the last result in the queue; the first result has number 1
	heads  []uint32     // by hash: the first number of the chain, or zero
	links  []resultLink // by number modulo the length, which is a power of two
}

// resultLink is the element of a chain that belongs to one result.
type resultLink struct {
	older uint32 // the next number of the chain, or zero
	tag   uint32 // the upper half of the hash, which saves reading most other results
}

// resultHeadsPerLink makes most chains empty, so that a new request costs one cache miss.
const resultHeadsPerLink = 2

func (x *resultIndex) hash(k resultKey) uint64 { return maphash.Comparable(x.seed, k) }

func (x *resultIndex) head(hash uint64) *uint32 { return &x.heads[hash&uint64(len(x.heads)-1)] }

func (x *resultIndex) link(n uint32) *resultLink { return &x.links[n&uint32(len(x.links)-1)] }

// prefetch loads the start of k's chain into the CPU cache.
func (x *resultIndex) prefetch(k resultKey) {
	prefetch(unsafe.Pointer(x.head(x.hash(k))))
}

// find returns the newest result of a request in q, or nil.
func (x *resultIndex) find(q *results, k resultKey) *Result {
	_, r := x.seek(q, q.count, k, x.hash(k))
	return r
}

// seek returns the result of a request and the place in its chain that holds its number, or nils.
// The index covers the first n results of q.
func (x *resultIndex) seek(q *results, n int, k resultKey, hash uint64) (*uint32, *Result) {
	for at := x.head(hash); x.newest-*at < uint32(n); at = &x.link(*at).older {
		if x.link(*at).tag != uint32(hash>>32) {
			continue
		}
		if r := q.at(n - 1 - int(x.newest-*at)); r.key() == k {
			return at, r
		}
	}
	return nil, nil
}

// addLast indexes the result that was just appended to q.
func (x *resultIndex) addLast(q *results) {
	if q.count > len(x.links) || x.newest == 1<<32-1 {
		x.rebuild(q)
		return
	}
	x.add(q, q.count-1)
}

// add indexes the i-th result of q. The index must cover those before it.
func (x *resultIndex) add(q *results, i int) {
	k := q.at(i).key()
	hash := x.hash(k)
	if at, _ := x.seek(q, i, k, hash); at != nil {
		*at = x.link(*at).older // otherwise a repeated ID would lengthen its chain
	}
	head := x.head(hash)
	x.newest++
	*x.link(x.newest) = resultLink{older: *head, tag: uint32(hash >> 32)}
	*head = x.newest
}

// rebuild indexes all of q, with room for more.
func (x *resultIndex) rebuild(q *results) {
	size := 1 << bits.Len(uint(q.count))
	*x = resultIndex{seed: maphash.MakeSeed(), heads: make([]uint32, resultHeadsPerLink*size), links: make([]resultLink, size)}
	for i := range q.count {
		x.add(q, i)
	}
}
