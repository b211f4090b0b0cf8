package snapshot

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"
)

func numberedRequest(n uint64) (id RequestID) {
	binary.BigEndian.PutUint64(id[8:], n)
	return id
}

// Recall agrees with a map while results are superseded and discarded, the editor is replaced, and
// the index runs out of serial numbers.
func TestRecallMatchesMap(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	randomKey := func() resultKey { return resultKey{rng.Uint64N(2), numberedRequest(rng.Uint64N(ResultsMax))} }
	e := NewEditor(Empty())
	newest := map[resultKey]uint64{}
	for index := uint64(1); index <= 3*ResultsMax; index++ {
		k := randomKey()
		e.Remember(Result{Request: k.request, Scope: k.scope, Index: index})
		newest[k] = index
		switch index {
		case 1000, 2 * ResultsMax:
			e = NewEditor(e.Publish())
		case ResultsMax + 1000:
			e.resultsByID.renumber(1<<32 - 1000)
		}
		for _, k := range []resultKey{k, randomKey()} {
			var got, want uint64
			if r := e.RecallIn(k.scope, k.request); r != nil {
				got = r.Index
			}
			if newest[k] > e.v.ForgottenIndex() {
				want = newest[k]
			}
			if got != want {
				t.Fatalf("after %d results, request %v: got index %d, want %d", index, k, got, want)
			}
		}
	}
	var sum uint64
	e.v.results.all(func(r *Result) { sum += r.digest() })
	if got := e.v.results.digest; got != sum {
		t.Errorf("digest of the results: got %#x, want %#x", got, sum)
	}
}

// renumber raises all serial numbers, so that the newest is just below limit.
func (x *resultIndex) renumber(limit uint32) {
	by := (limit - x.newest) &^ uint32(len(x.links)-1)
	x.newest += by
	for i := range x.heads {
		x.heads[i] += by
	}
	for i := range x.links {
		x.links[i].older += by
	}
}

// Neither similar nor repeated request IDs make a long chain.
func TestResultChainsStayShort(t *testing.T) {
	for name, key := range map[string]func(n uint64) resultKey{
		"consecutive": func(n uint64) resultKey { return resultKey{0, numberedRequest(n)} },
		"repeated":    func(n uint64) resultKey { return resultKey{0, numberedRequest(n % 3)} },
		"scopes":      func(n uint64) resultKey { return resultKey{n << 32, numberedRequest(1)} },
	} {
		e := NewEditor(Empty())
		for n := range uint64(5000) {
			e.Remember(Result{Request: key(n).request, Scope: key(n).scope, Index: n + 1})
		}
		x, longest := &e.resultsByID, 0
		for _, n := range x.heads {
			length := 0
			for ; n != 0; n = x.link(n).older {
				length++
			}
			longest = max(longest, length)
		}
		if longest > 16 {
			t.Errorf("%s: got a chain of %d results, want at most 16", name, longest)
		}
	}
}
