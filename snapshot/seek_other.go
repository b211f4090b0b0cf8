//go:build !amd64 || purego || race

package snapshot

import "unsafe"

// These stubs replace the assembly fast path on other architectures, and under the race detector,
// which cannot see reads from assembly. Callers fall back to the Go code.

func hashUUID(*byte, uint64) (u uuid, hash uint64, ok bool) { return u, 0, false }

func seekUUID(*table, *byte, uint64, KindNumber) (p *page, at int, u uuid, hash uint64) {
	return nil, seekUnsupported, u, 0
}

// prefetch approximates a prefetch with a load whose result is unused, so no later instruction
// depends on it.
func prefetch(at unsafe.Pointer) { _ = *(*byte)(at) }

// prefetchAll does nothing and relies on the CPU to detect sequential access.
func prefetchAll(unsafe.Pointer, int) {}
