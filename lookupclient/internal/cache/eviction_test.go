package cache

import (
	"fmt"
	"testing"

	"github.com/berth/berth/placement"
)

// putGetter is the part of a cache that checkEviction uses.
type putGetter interface {
	Put(Entry) bool
	Get(placement.Identity) (Entry, bool)
}

// checkEviction checks that a full cache evicts only for a new identity, and does not simply evict
// the oldest entry.
func checkEviction(open func() putGetter, limit int) error {
	c := open()
	for i := range limit {
		c.Put(cached(i, 1, 1))
	}
	for i := range limit { // replace each entry with a newer one
		c.Put(cached(i, 2, 2))
	}
	for i := range limit {
		if p, ok := c.Get(cached(i, 0, 0).Identity); !ok || p.Epoch != 2 {
			return fmt.Errorf("replacing an entry evicted number %d: %+v, %t", i, p, ok)
		}
	}
	c = open()
	for i := range limit {
		c.Put(cached(i, 1, 1))
	}
	for i := range limit {
		c.Get(cached(0, 0, 0).Identity)
		c.Put(cached(limit+i, 3, 3))
	}
	if _, ok := c.Get(cached(0, 0, 0).Identity); !ok {
		return fmt.Errorf("the oldest entry was evicted despite constant use")
	}
	return nil
}

// fifoCache is a deliberately wrong cache that evicts in FIFO order.
type fifoCache struct {
	limit          int
	evictOnReplace bool // evict even when replacing an entry
	order          []placement.Identity
	all            map[placement.Identity]Entry
}

func (f *fifoCache) Put(p Entry) bool {
	_, exists := f.all[p.Identity]
	if len(f.all) == f.limit && (!exists || f.evictOnReplace) {
		delete(f.all, f.order[0])
		f.order = f.order[1:]
	}
	if _, exists := f.all[p.Identity]; !exists {
		f.order = append(f.order, p.Identity)
	}
	f.all[p.Identity] = p
	return false
}

func (f *fifoCache) Get(id placement.Identity) (Entry, bool) {
	p, ok := f.all[id]
	return p, ok
}

// Replacing an entry evicts no other, and eviction is not FIFO. The check must detect caches that
// get this wrong.
func TestCache_EvictionPolicy(t *testing.T) {
	for _, limit := range []int{2, 7, 100} {
		open := func() putGetter {
			c := New(limit)
			c.Reset(1)
			return c
		}
		if err := checkEviction(open, limit); err != nil {
			t.Errorf("limit %d: %v", limit, err)
		}
		for _, evictOnReplace := range []bool{false, true} {
			broken := func() putGetter {
				return &fifoCache{limit: limit, evictOnReplace: evictOnReplace, all: map[placement.Identity]Entry{}}
			}
			if checkEviction(broken, limit) == nil {
				t.Errorf("limit %d: the check accepts a FIFO cache (evicts on replacement: %t)", limit, evictOnReplace)
			}
		}
	}
}
