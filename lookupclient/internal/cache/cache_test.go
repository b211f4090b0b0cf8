package cache

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/placement"
)

func cached(i int, epoch placement.Epoch, index uint64) Entry {
	return Entry{
		Identity: placement.Identity{Kind: "cart", Key: fmt.Sprint("customer-", i)}, Epoch: epoch, Index: index,
		Member: placement.MemberID(fmt.Sprint("m", epoch%7)), Address: fmt.Sprint("10.0.0.", epoch%7, ":9000"),
	}
}

func TestCache_IgnoresOlderResults(t *testing.T) {
	c := New(4)
	want := func(what string, i int, epoch placement.Epoch) {
		t.Helper()
		if p, ok := c.Get(cached(i, 0, 0).Identity); ok != (epoch != 0) || p.Epoch != epoch {
			t.Errorf("%s: %d, %t, want %d", what, p.Epoch, ok, epoch)
		}
	}
	c.Put(cached(1, 5, 10))
	want("before the watch starts", 1, 0)
	c.Reset(10)
	c.Put(cached(1, 5, 9))
	want("read before the watch started", 1, 0)
	c.Put(cached(1, 5, 10))
	want("cached", 1, 5)
	c.Put(cached(1, 4, 12))
	want("a smaller epoch", 1, 5)
	moved := cached(1, 5, 9)
	moved.Address = "old:1"
	c.Put(moved)
	if p, _ := c.Get(moved.Identity); p.Address == "old:1" {
		t.Error("a result with an earlier index replaced a later one")
	}
	c.Put(cached(1, 6, 13))
	want("a larger epoch", 1, 6)
	c.Invalidate(cached(1, 0, 0).Identity, 13)
	want("an invalidation that is not newer than the read", 1, 6)
	c.Invalidate(cached(1, 0, 0).Identity, 14)
	want("ended", 1, 0)
	c.Put(cached(1, 6, 13))
	want("a late result from before the invalidation", 1, 0)
	c.Put(cached(1, 7, 15))
	c.Remove(cached(1, 0, 0).Identity, 6)
	want("Remove of another epoch", 1, 7)
	c.Remove(cached(1, 0, 0).Identity, 7)
	want("removed", 1, 0)
	c.Put(cached(1, 7, 15))
	c.Put(cached(2, 8, 15)) // owned by m1
	c.InvalidateMember("m0", 16)
	want("its member ended", 1, 0)
	want("another member ended", 2, 8)
	c.Put(cached(3, 14, 15)) // owned by m0, and read before m0 ended
	want("a late result from before its member ended", 3, 0)
	p, _ := c.Get(cached(2, 0, 0).Identity)
	if want := (Entry{
		Identity: cached(2, 0, 0).Identity, Member: "m1", Address: "10.0.0.1:9000", Epoch: 8, Index: 15,
	}); p != want {
		t.Errorf("got %+v, want %+v", p, want)
	}
}

// A cache never exceeds its limit, and keeps entries that are in use.
func TestCache_FullKeepsHotEntries(t *testing.T) {
	for _, limit := range []int{1, 7, shardThreshold, 5000} {
		c := New(limit)
		c.Reset(1)
		for i := range 4 * limit {
			c.Put(cached(i, placement.Epoch(i+1), 1))
			if limit > 1 {
				c.Get(cached(0, 0, 0).Identity)
			}
		}
		if n := c.size(); n > limit || n < limit*9/10 {
			t.Errorf("size = %d, want 90 to 100%% of %d", n, limit)
		}
		if _, ok := c.Get(cached(0, 0, 0).Identity); ok != (limit > 1) {
			t.Errorf("limit %d: the hot entry is cached: %t, want true unless the limit is 1", limit, ok)
		}
		if _, ok := c.Get(cached(4*limit-1, 0, 0).Identity); !ok {
			t.Errorf("limit %d: the newest entry is not cached", limit)
		}
	}
}

// After any sequence of operations, each cached entry was put at some point, and has not been
// invalidated since.
func TestCache_AgreesWithTheModel(t *testing.T) {
	seed := testseed.Get(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	c := New(shardThreshold)
	c.Reset(0)
	type known struct {
		epoch placement.Epoch
		index uint64
	}
	put, end := map[int]map[known]bool{}, map[int]uint64{}
	index := uint64(1)
	for range longtest.Rounds(200_000, 30_000) {
		i := rng.IntN(2 * shardThreshold)
		id := cached(i, 0, 0).Identity
		index += uint64(rng.IntN(2))
		switch rng.IntN(8) {
		case 0:
			c.Invalidate(id, index)
			end[i] = index
		case 1:
			c.Remove(id, 0)
		case 2:
			if rng.IntN(200) == 0 {
				c.InvalidateMember("m3", index)
				for j, all := range put {
					for k := range all {
						if k.epoch%7 == 3 && k.index < index {
							delete(all, k)
						}
					}
					put[j] = all
				}
			}
		case 3, 4, 5:
			k := known{placement.Epoch(rng.Uint64N(index) + 1), index - min(index-1, uint64(rng.IntN(20)))}
			c.Put(cached(i, k.epoch, k.index))
			if put[i] == nil {
				put[i] = map[known]bool{}
			}
			put[i][k] = true
		default:
			p, ok := c.Get(id)
			if ok && (!put[i][known{p.Epoch, p.Index}] || p.Index < end[i]) {
				t.Fatalf("%v is cached as %+v, want an entry that was put and is not older than its invalidation at %d", id, p, end[i])
			}
		}
		if n := c.size(); n > shardThreshold {
			t.Fatalf("size = %d, want at most %v", n, shardThreshold)
		}
	}
}

func BenchmarkCache_Hit(b *testing.B) {
	c := New(1_000_000)
	c.Reset(1)
	ids := make([]placement.Identity, 1<<16)
	for i := range 1_000_000 {
		p := cached(i, placement.Epoch(i+1), 1)
		c.Put(p)
		if i < len(ids) {
			ids[i] = p.Identity
		}
	}
	b.ReportAllocs()
	hits, n := 0, 0
	for b.Loop() {
		if _, ok := c.Get(ids[n&(len(ids)-1)]); ok {
			hits++
		}
		n++
	}
	b.ReportMetric(float64(hits)/float64(n), "hits/op")
}

// BenchmarkCache_Million fills a cache of a million identities.
func BenchmarkCache_Million(b *testing.B) {
	heap := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	for b.Loop() {
		before := heap()
		c := New(1_000_000)
		c.Reset(1)
		for i := range 1_100_000 {
			c.Put(cached(i, placement.Epoch(i+1), 1))
		}
		b.ReportMetric(float64(heap()-before)/1e6, "MB")
		b.ReportMetric(float64(c.size()), "identities")
		runtime.KeepAlive(c)
	}
}
