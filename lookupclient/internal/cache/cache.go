// Package cache is the placement cache of a berth client.
//
// [Cache] is a bounded, sharded map from identities to settled placements. It orders responses and
// invalidations by log index, so a delayed response cannot bring back a placement that has ended.
// [FlightGroup] deduplicates concurrent lookups of one identity. The package does no I/O: the
// client supplies the entries, and the invalidations that it receives from a watch.
package cache

import (
	"hash/maphash"
	"math/bits"
	"slices"
	"sync"
	"unique"

	"github.com/berth/berth/placement"
)

const (

	// A cache with a limit of at least shardThreshold has shardCount shards, each with its own
	// lock.
	shardThreshold = 1024
	shardCount     = 64
)

// Entry is a settled placement.
type Entry struct {
	Identity placement.Identity
	Member   placement.MemberID
	Address  string
	Epoch    placement.Epoch
	Draining bool
	// Incarnation is that of Member.
	Incarnation placement.Incarnation
	// Index is the log index at which the placement was read.
	Index uint64
}

// Cause is the reason why an entry left the cache.
type Cause string

// The causes.
const (
	Ended     Cause = "ended" // invalidated, or replaced by a later epoch
	Forgotten Cause = "forgotten"
	Evicted   Cause = "evicted"
	Cleared   Cause = "reset"
)

// Cache holds a bounded number of settled placements. Each entry records the log index at which it
// was read, and information from a later index overrides it. It is safe for concurrent use.
type Cache struct {
	// OnDrop, if not nil, is called without locks held for each entry that has left the cache. Set
	// it before the first use.
	OnDrop func(Entry, Cause)

	seed   maphash.Seed
	shards []shard
}

// shard is one shard of a cache. When it is full, it evicts an entry that was not read
// recently (the CLOCK algorithm).
type shard struct {
	mu     sync.Mutex
	limit  int
	floor  uint64 // entries read before this log index are rejected: they may be outdated
	byHash map[uint64]int32
	slots  []slot
	free   []int32
	hand   int // the next slot to consider for eviction
}

// slot holds one placement. A free slot has no owner.
type slot struct {
	hash  uint64
	kind  unique.Handle[string]
	key   string
	owner unique.Handle[owner]
	epoch placement.Epoch
	index uint64 // log index of the read, plus referencedBit if the entry was used recently
}

// owner holds the fields that all placements of a member share.
type owner struct {
	member      placement.MemberID
	incarnation placement.Incarnation
	address     string
	draining    bool
}

const referencedBit = 1 << 63

// New returns a cache that holds at most limit entries. It rejects all entries until [Cache.Reset]
// lowers its floor.
func New(limit int) *Cache {
	n := 1
	if limit >= shardThreshold {
		n = shardCount
	}
	c := &Cache{seed: maphash.MakeSeed(), shards: make([]shard, n)}
	for i := range c.shards {
		s := &c.shards[i]
		s.limit, s.byHash = limit/n, map[uint64]int32{}
		s.floor = ^uint64(0) // reject everything until invalidations are being received
	}
	return c
}

// locate returns the shard and the hash of id.
func (c *Cache) locate(id placement.Identity) (*shard, uint64) {
	h := maphash.String(c.seed, id.Key) ^ bits.RotateLeft64(maphash.String(c.seed, id.Kind), 1)
	return &c.shards[h>>32%uint64(len(c.shards))], h
}

// Get returns the cached placement of id.
func (c *Cache) Get(id placement.Identity) (Entry, bool) {
	s, h := c.locate(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	n, ok := s.find(h, id)
	if !ok {
		return Entry{}, false
	}
	x := &s.slots[n]
	x.index |= referencedBit
	return x.entry(id), true
}

// Put caches a placement. It does nothing if the placement may already have ended, or if the cache
// has one with a larger epoch or a later index. It reports the first case.
func (c *Cache) Put(p Entry) (mayHaveEnded bool) {
	s, h := c.locate(p.Identity)
	s.mu.Lock()
	if p.Index < s.floor {
		s.mu.Unlock()
		return true
	}
	old := s.put(h, p)
	s.mu.Unlock()
	switch {
	case c.OnDrop == nil || !old.occupied():
	case !old.is(p.Identity):
		c.report(Evicted, old)
	case old.epoch != p.Epoch:
		c.report(Ended, old)
	}
	return false
}

// put implements Put. It returns what it overwrote, which may be a free slot.
func (s *shard) put(h uint64, p Entry) (old slot) {
	n, ok := s.byHash[h]
	if ok {
		x := &s.slots[n]
		if x.is(p.Identity) && (x.epoch > p.Epoch || x.index&^referencedBit > p.Index) {
			return slot{}
		}
	} else {
		n = s.allocate()
		s.byHash[h] = n
	}
	old, s.slots[n] = s.slots[n], slot{
		hash: h, kind: unique.Make(p.Identity.Kind), key: p.Identity.Key, epoch: p.Epoch, index: p.Index,
		owner: unique.Make(owner{p.Member, p.Incarnation, p.Address, p.Draining}),
	}
	return old
}

// Remove deletes the entry for id if its epoch is at most the given one. An epoch of zero matches
// any entry.
func (c *Cache) Remove(id placement.Identity, epoch placement.Epoch) {
	s, h := c.locate(id)
	var old slot
	s.mu.Lock()
	if n, ok := s.find(h, id); ok && (epoch == 0 || s.slots[n].epoch <= epoch) {
		old = s.drop(n)
	}
	s.mu.Unlock()
	c.report(Forgotten, old)
}

// Invalidate handles a placement that ended or changed at the given log index. It deletes the entry
// for id if that was read earlier, and rejects equally old entries that arrive later.
func (c *Cache) Invalidate(id placement.Identity, index uint64) {
	s, h := c.locate(id)
	var old slot
	s.mu.Lock()
	s.floor = max(s.floor, index)
	if n, ok := s.find(h, id); ok && s.slots[n].index&^referencedBit < index {
		old = s.drop(n)
	}
	s.mu.Unlock()
	c.report(Ended, old)
}

// InvalidateMember is like [Cache.Invalidate], for all placements of a member.
func (c *Cache) InvalidateMember(member placement.MemberID, index uint64) {
	for i := range c.shards {
		s := &c.shards[i]
		var dropped []slot
		s.mu.Lock()
		s.floor = max(s.floor, index)
		for n := range s.slots {
			x := &s.slots[n]
			if x.occupied() && x.index&^referencedBit < index && x.owner.Value().member == member {
				if old := s.drop(int32(n)); c.OnDrop != nil {
					dropped = append(dropped, old)
				}
			}
		}
		s.mu.Unlock()
		c.report(Ended, dropped...)
	}
}

// Reset deletes all entries. Afterwards the cache rejects entries that were read before floor.
func (c *Cache) Reset(floor uint64) {
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		dropped := s.slots
		s.floor, s.byHash, s.slots, s.free, s.hand = floor, map[uint64]int32{}, nil, nil, 0
		s.mu.Unlock()
		c.report(Cleared, dropped...)
	}
}

// report calls OnDrop for each of the slots that is occupied.
func (c *Cache) report(why Cause, dropped ...slot) {
	if c.OnDrop == nil {
		return
	}
	for i := range dropped {
		if x := &dropped[i]; x.occupied() {
			c.OnDrop(x.entry(placement.Identity{Kind: x.kind.Value(), Key: x.key}), why)
		}
	}
}

// size returns the number of entries.
func (c *Cache) size() (n int) {
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		n += len(s.byHash)
		s.mu.Unlock()
	}
	return n
}

func (x *slot) occupied() bool { return x.owner != unique.Handle[owner]{} }

func (x *slot) entry(id placement.Identity) Entry {
	o := x.owner.Value()
	return Entry{
		Identity: id, Epoch: x.epoch, Index: x.index &^ referencedBit,
		Member: o.member, Incarnation: o.incarnation, Address: o.address, Draining: o.draining,
	}
}

func (x *slot) is(id placement.Identity) bool {
	return x.key == id.Key && x.kind.Value() == id.Kind
}

// find returns the slot of id. Two identities with the same hash share a slot and evict each other.
func (s *shard) find(h uint64, id placement.Identity) (int32, bool) {
	n, ok := s.byHash[h]
	return n, ok && s.slots[n].is(id)
}

// drop frees a slot and returns what it held.
func (s *shard) drop(n int32) (old slot) {
	old, s.slots[n] = s.slots[n], slot{}
	delete(s.byHash, old.hash)
	s.free = append(s.free, n)
	return old
}

// allocate returns a slot to overwrite. If none is free, the slot still holds the evicted entry.
func (s *shard) allocate() int32 {
	if n := len(s.free); n > 0 {
		i := s.free[n-1]
		s.free = s.free[:n-1]
		return i
	}
	if n := len(s.slots); n < s.limit {
		if n == cap(s.slots) {
			s.slots = slices.Grow(s.slots, min(max(n/2, 8), s.limit-n))
		}
		s.slots = append(s.slots, slot{})
		return int32(n)
	}
	for {
		n := s.hand
		s.hand = (s.hand + 1) % len(s.slots)
		if x := &s.slots[n]; x.index&referencedBit != 0 {
			x.index &^= referencedBit
			continue
		}
		delete(s.byHash, s.slots[n].hash)
		return int32(n)
	}
}
