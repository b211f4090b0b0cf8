//go:build !purego && !race

package snapshot

import (
	"unsafe"

	"golang.org/x/sys/cpu"
)

// hasSSE reports whether the CPU supports the instructions that seek_amd64.s uses, as all have
// since 2008.
//
//lint:ignore U1000 read by the assembly code
var hasSSE = cpu.X86.HasSSSE3 && cpu.X86.HasSSE41

// hashUUID packs and hashes the 36-byte string at text. ok is false if it is not a canonical UUID,
// or if the CPU does not support the fast path.
//
//go:noescape
func hashUUID(text *byte, seed uint64) (u uuid, hash uint64, ok bool)

// seekUUID is the fast path of a lookup. It packs and hashes text like hashUUID, and searches t for
// the record with that key and kind. p is the bucket's page, or nil. at is the record's offset,
// zero if there is no such record, or seekInPage or seekUnsupported. t must have at least one
// bucket.
//
//go:noescape
func seekUUID(t *table, text *byte, seed uint64, kind KindNumber) (p *page, at int, u uuid, hash uint64)

// prefetch starts loading the cache line at an address, without waiting for it.
//
//go:noescape
func prefetch(at unsafe.Pointer)

// prefetchAll prefetches all cache lines of the n bytes at an address.
//
//go:noescape
func prefetchAll(at unsafe.Pointer, n int)
