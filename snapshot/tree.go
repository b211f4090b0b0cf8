package snapshot

import (
	"cmp"
	"iter"
	"math/rand/v2"
)

// tree is a copy-on-write ordered map, implemented as a treap (Aragon and Seidel 1989). Its depth
// is about 2·log2(n), so a change copies a few dozen nodes, each at most once per generation. The
// zero value is empty.
//
// Priorities are random instead of hashes of the keys, because a client that knows the seed could
// otherwise choose keys that degrade the tree to a list. The shape therefore differs between
// replicas, and no result may depend on it.
//
// A tree is a value, and copies share their nodes. Mutating methods only write to nodes of
// generation gen, which no published view references.
type tree[K cmp.Ordered, V any] struct {
	root  *treeNode[K, V]
	count int
}

type treeNode[K cmp.Ordered, V any] struct {
	gen         uint64
	priority    uint64
	key         K
	value       V
	left, right *treeNode[K, V]
}

// get returns a read-only pointer to the value of a key, or nil if the key is not present.
func (t *tree[K, V]) get(k K) *V {
	if n := t.node(k); n != nil {
		return &n.value
	}
	return nil
}

// node returns the read-only node of a key, or nil if the key is not present.
func (t *tree[K, V]) node(k K) *treeNode[K, V] {
	var floor *treeNode[K, V] // the last node whose key is at most k; it saves a comparison per level
	for n := t.root; n != nil; {
		if k < n.key {
			n = n.left
		} else {
			floor, n = n, n.right
		}
	}
	if floor == nil || floor.key != k {
		return nil
	}
	return floor
}

// find returns a copy of the value of a key. ok is false if the key is not present.
func (t *tree[K, V]) find(k K) (v V, ok bool) {
	if at := t.get(k); at != nil {
		return *at, true
	}
	return v, false
}

// edit returns a writable pointer to the value of a key, which must be present. The pointer is
// valid until the tree or the generation changes.
func (t *tree[K, V]) edit(gen uint64, k K) *V {
	at := &t.root
	for {
		n := (*at).mutable(gen)
		*at = n
		switch c := cmp.Compare(k, n.key); {
		case c < 0:
			at = &n.left
		case c > 0:
			at = &n.right
		default:
			return &n.value
		}
	}
}

// put sets the value of a key.
func (t *tree[K, V]) put(gen uint64, k K, v V) {
	if t.get(k) == nil {
		t.add(gen, k, v)
		return
	}
	*t.edit(gen, k) = v
}

// add inserts a key, which must not be present. It returns a pointer to the value, as edit does.
func (t *tree[K, V]) add(gen uint64, k K, v V) *V {
	priority := rand.Uint64()
	at := &t.root
	for *at != nil && (*at).priority >= priority {
		n := (*at).mutable(gen)
		*at = n
		if k < n.key {
			at = &n.left
		} else {
			at = &n.right
		}
	}
	left, right := split(gen, *at, k)
	*at = &treeNode[K, V]{gen: gen, priority: priority, key: k, value: v, left: left, right: right}
	t.count++
	return &(*at).value
}

// remove deletes a key, which must be present.
func (t *tree[K, V]) remove(gen uint64, k K) {
	at := &t.root
	for (*at).key != k {
		n := (*at).mutable(gen)
		*at = n
		if k < n.key {
			at = &n.left
		} else {
			at = &n.right
		}
	}
	*at = join(gen, (*at).left, (*at).right)
	t.count--
}

// mutable returns n if it belongs to generation gen, and otherwise a copy that does.
func (n *treeNode[K, V]) mutable(gen uint64) *treeNode[K, V] {
	if n.gen == gen {
		return n
	}
	next := *n
	next.gen = gen
	return &next
}

// split splits a subtree into the keys below k and those above k.
func split[K cmp.Ordered, V any](gen uint64, n *treeNode[K, V], k K) (below, above *treeNode[K, V]) {
	if n == nil {
		return nil, nil
	}
	n = n.mutable(gen)
	if n.key < k {
		n.right, above = split(gen, n.right, k)
		return n, above
	}
	below, n.left = split(gen, n.left, k)
	return below, n
}

// join merges two subtrees. All keys in a must be less than all keys in b.
func join[K cmp.Ordered, V any](gen uint64, a, b *treeNode[K, V]) *treeNode[K, V] {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	case a.priority >= b.priority:
		a = a.mutable(gen)
		a.right = join(gen, a.right, b)
		return a
	}
	b = b.mutable(gen)
	b.left = join(gen, a, b.left)
	return b
}

// after returns the smallest key greater than k, and its value. ok is false if there is none.
func (t *tree[K, V]) after(k K) (key K, value *V, ok bool) {
	for n := t.root; n != nil; {
		if k < n.key {
			key, value, ok = n.key, &n.value, true
			n = n.left
		} else {
			n = n.right
		}
	}
	return key, value, ok
}

// from yields the entries with keys greater than k, in ascending order. The values are read-only.
func (t *tree[K, V]) from(k K) iter.Seq2[K, *V] {
	return func(yield func(K, *V) bool) { t.root.walk(k, yield) }
}

func (n *treeNode[K, V]) walk(k K, yield func(K, *V) bool) bool {
	if n == nil {
		return true
	}
	if k >= n.key {
		return n.right.walk(k, yield)
	}
	return n.left.walk(k, yield) && yield(n.key, &n.value) && n.right.walk(k, yield)
}
