package snapshot

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/berth/berth/placement"
)

// A tree agrees with a sorted map in every generation, and published trees do not change.
func TestTree_MatchesModel(t *testing.T) {
	type published struct {
		tree tree[string, int]
		want map[string]int
	}
	rng := rand.New(rand.NewPCG(1, 2))
	var now tree[string, int]
	want := map[string]int{}
	var past []published
	for gen := uint64(1); gen < 300; gen++ {
		for range rng.IntN(40) {
			k := fmt.Sprint(rng.IntN(400))
			_, there := want[k]
			switch {
			case !there:
				now.add(gen, k, int(gen))
				want[k] = int(gen)
			case rng.IntN(2) == 0:
				now.remove(gen, k)
				delete(want, k)
			default:
				*now.edit(gen, k) = int(-gen)
				want[k] = int(-gen)
			}
		}
		past = append(past, published{now, maps.Clone(want)})
	}
	for _, p := range past {
		keys := slices.Sorted(maps.Keys(p.want))
		if p.tree.count != len(keys) {
			t.Fatalf("%d entries, want %d", p.tree.count, len(keys))
		}
		from := []string{"", "2", "399x"}[rng.IntN(3)]
		i, _ := slices.BinarySearch(keys, from)
		if i < len(keys) && keys[i] == from {
			i++
		}
		if k, v, ok := p.tree.after(from); ok != (i < len(keys)) || ok && (k != keys[i] || *v != p.want[k]) {
			t.Fatalf("after(%q) = %q, %t; want the next key of the model", from, k, ok)
		}
		for k, v := range p.tree.from(from) {
			if k != keys[i] || *v != p.want[k] || p.tree.get(k) != v {
				t.Fatalf("%q is %d, want %q, which is %d", k, *v, keys[i], p.want[keys[i]])
			}
			i++
		}
		if i != len(keys) {
			t.Fatalf("the iteration stopped at entry %d, want %d", i, len(keys))
		}
		for k := range p.tree.from("") {
			if k != keys[0] {
				t.Fatalf("the first is %q, want %q", k, keys[0])
			}
			break
		}
	}
	if now.get("missing") != nil {
		t.Error("get of a missing key returned a value, want nil")
	}
}

func (n *treeNode[K, V]) depth() int {
	if n == nil {
		return 0
	}
	return 1 + max(n.left.depth(), n.right.depth())
}

// Ascending keys, such as tokens, do not degrade the tree to a list.
func TestTree_BalancesAscendingKeys(t *testing.T) {
	var up tree[uint64, struct{}]
	const n = 100_000
	for i := uint64(1); i <= n; i++ {
		up.add(1, i, struct{}{})
	}
	if d := up.root.depth(); d > 60 {
		t.Errorf("%d keys give depth %d, want at most 60", n, d)
	}
	for i := uint64(1); i <= n; i += 2 {
		up.remove(1, i)
	}
	if up.count != n/2 || up.get(2) == nil || up.get(3) != nil || up.root.depth() > 60 {
		t.Errorf("after removing the odd keys: got %d keys and depth %d, want 50000 and at most 60", up.count, up.root.depth())
	}
}

// A client that chooses identities and lock names cannot make updates expensive, even if it knows
// the seed from a snapshot.
func TestEditor_HostileNamesCopyLittle(t *testing.T) {
	const n = 1000
	chosen := func(of func(i, j int) string, fits func(i int, name string) bool) (list []string) {
		for j := 0; len(list) < n; j++ {
			if name := of(len(list), j); fits(len(list), name) {
				list = append(list, name)
			}
		}
		return list
	}
	number := func(_, j int) string { return strconv.Itoa(j) }
	// Choose identities that would share one dict shard, and ascending names with descending seeded
	// hashes.
	ids := chosen(number, func(_ int, key string) bool { return dictShard("cart/"+key) == 0 })
	blocked := chosen(number, func(_ int, key string) bool { return dictShard("ocart/"+key) == 0 })
	locks := chosen(func(i, j int) string { return fmt.Sprintf("%03d-%d", i, j) }, func(i int, name string) bool {
		return xxh3.HashStringSeed(name, 99)/(math.MaxUint64/n+1) == uint64(n-1-i)
	})
	e := newTestEditor()
	e.Join(member("m1", 1))
	for what, change := range map[string]func(i int){
		"crash": func(i int) { e.PutCrash(crashed(ids[i], 1, 1)) },
		"block": func(i int) { _ = e.PutBlock(Block{Subject: Subject{Identity: crashed(blocked[i], 0, 0).Identity}}) },
		"move":  func(i int) { _ = e.PutMove(Move{crashed(ids[i], 0, 0).Identity, "m1"}) },
		"lock": func(i int) {
			e.OpenSession(placement.Session{ID: placement.SessionID(i + 1), TTL: time.Second, Holder: "h"})
			e.AddClaim(locks[i], 0, placement.Claim{Token: placement.Epoch(i + 1), Session: placement.SessionID(i + 1), Mode: placement.LockExclusive})
		},
	} {
		for i := range n - 10 {
			change(i)
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for i := n - 10; i < n; i++ {
			e.Publish()
			change(i)
		}
		runtime.ReadMemStats(&after)
		if each := (after.TotalAlloc - before.TotalAlloc) / 10; each > 16<<10 {
			t.Errorf("one more %s among %d allocates %d bytes, want at most 16 KiB", what, n, each)
		}
	}
}
