package snapshot

import (
	"iter"
	"math/bits"
)

// kinds is an immutable map from kind names to numbers. A nil *kinds is empty.
type kinds struct {
	all *dict[KindNumber]
	// cache is a direct-mapped cache of short names, in which the first kind to use an entry keeps
	// it. Every lookup resolves a kind and a cluster has few kinds, so most lookups avoid hashing
	// the name.
	cache [kindCacheSize]cachedKind
}

const (
	kindCacheSize = 1 << kindCacheBits
	kindCacheBits = 6
)

// cachedKind is an entry of kinds.cache.
type cachedKind struct {
	name   shortName
	number KindNumber
}

// shortName represents a name of 4 to 16 bytes by its length and its first and last eight bytes, or
// four if it is shorter than eight. Any other name maps to the zero value.
type shortName struct {
	first, last uint64
	length      int
}

func shortNameOf(s string) shortName {
	switch n := len(s); {
	case n < 4 || n > 16:
		return shortName{}
	case n < 8:
		return shortName{uint64(text4(s)), uint64(text4(s[n-4:])), n}
	default:
		return shortName{text8(s), text8(s[n-8:]), n}
	}
}

func (n shortName) cacheIndex() uint64 {
	return (n.first ^ bits.RotateLeft64(n.last, 32)) * 0x9e3779b97f4a7c15 >> (64 - kindCacheBits)
}

func (t *kinds) get(name string) (KindNumber, bool) {
	if t == nil {
		return 0, false
	}
	short := shortNameOf(name)
	if cached := &t.cache[short.cacheIndex()]; cached.name == short && short.length != 0 {
		return cached.number, true
	}
	return t.all.get(name)
}

// with returns a copy of t with the kind added.
func (t *kinds) with(name string, number KindNumber) *kinds {
	next := &kinds{}
	if t != nil {
		*next = *t
	}
	next.all = next.all.with(name, number)
	short := shortNameOf(name)
	if cached := &next.cache[short.cacheIndex()]; cached.name.length == 0 {
		*cached = cachedKind{short, number}
	}
	return next
}

// names yields the kind names in ascending order.
func (t *kinds) names() iter.Seq[string] {
	return func(yield func(string) bool) {
		if t == nil {
			return
		}
		for name := range t.all.all() {
			if !yield(name) {
				return
			}
		}
	}
}
