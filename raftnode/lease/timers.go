package lease

import "container/heap"

// Timers maps keys to deadlines and returns the keys whose deadlines have passed. Postponing a
// deadline is cheap, so a caller can do it on every keepalive. The zero value is empty. Timers is
// not safe for concurrent use.
type Timers[K comparable] struct {
	deadlines map[K]Instant
	heap      timerHeap[K] // for each key, at least one entry at or before its deadline; may hold dropped keys
}

type timer[K comparable] struct {
	key K
	at  Instant
}

// Set sets the deadline of a key, replacing any previous one.
func (t *Timers[K]) Set(k K, at Instant) {
	if t.deadlines == nil {
		t.deadlines = map[K]Instant{}
	}
	old, ok := t.deadlines[k]
	t.deadlines[k] = at
	if !ok || at < old {
		heap.Push(&t.heap, timer[K]{k, at})
	}
	if len(t.heap) > 2*len(t.deadlines)+16 {
		t.compact()
	}
}

// Drop removes a key.
func (t *Timers[K]) Drop(k K) { delete(t.deadlines, k) }

// At returns the deadline of a key. ok is false if the key is not present.
func (t *Timers[K]) At(k K) (at Instant, ok bool) {
	at, ok = t.deadlines[k]
	return at, ok
}

// Len returns the number of keys.
func (t *Timers[K]) Len() int { return len(t.deadlines) }

// Due removes and returns up to limit keys whose deadlines have passed, earliest first.
func (t *Timers[K]) Due(now Instant, limit int) []K {
	var due []K
	for len(due) < limit && len(t.heap) > 0 && t.heap[0].at <= now {
		top := heap.Pop(&t.heap).(timer[K])
		switch at, ok := t.deadlines[top.key]; {
		case !ok:
		case at > now:
			heap.Push(&t.heap, timer[K]{top.key, at})
		default:
			delete(t.deadlines, top.key)
			due = append(due, top.key)
		}
	}
	return due
}

// compact removes stale and duplicate entries from the heap.
func (t *Timers[K]) compact() {
	kept, seen := t.heap[:0], make(map[K]bool, len(t.deadlines))
	for _, x := range t.heap {
		if at, ok := t.deadlines[x.key]; ok && !seen[x.key] {
			kept, seen[x.key] = append(kept, timer[K]{x.key, at}), true
		}
	}
	clear(t.heap[len(kept):])
	t.heap = kept
	heap.Init(&t.heap)
}

type timerHeap[K comparable] []timer[K]

func (h timerHeap[K]) Len() int           { return len(h) }
func (h timerHeap[K]) Less(i, j int) bool { return h[i].at < h[j].at }
func (h timerHeap[K]) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *timerHeap[K]) Push(x any)        { *h = append(*h, x.(timer[K])) }
func (h *timerHeap[K]) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
