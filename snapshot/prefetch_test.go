package snapshot

import (
	"math/rand/v2"
	"testing"
	"unsafe"

	"github.com/berth/berth/placement"
)

// Seek returns the same entry whether the identity was passed to Expect in order, out of order,
// twice or not at all, or was changed since.
func TestExpect_SeekIsUnaffected(t *testing.T) {
	e, ids := mixedEditor()
	e.Publish()
	rng := rand.New(rand.NewPCG(1, 2))
	changed := map[placement.Identity]placement.Entry{}
	for round := range 200 {
		e.SetPosition(uint64(10+round), 1)
		var expected []placement.Identity
		for range rng.IntN(80) {
			expected = append(expected, ids[rng.IntN(len(ids))])
		}
		e.Expect(expected)
		for range 80 {
			id := ids[rng.IntN(len(ids))]
			if len(expected) > 0 && rng.IntN(4) > 0 {
				id = expected[0]
				expected = expected[rng.IntN(2):] // seek some identities twice
			}
			want, ok := changed[id]
			if !ok {
				want, _ = e.View().Lookup(id)
			}
			if got := e.Seek(id); got != want {
				t.Fatalf("round %d: %v is %+v, want %+v", round, id, got, want)
			}
			if want.Phase == placement.Pending {
				want.Attempt ^= 1
				e.Put(want)
				changed[id] = want
			}
		}
		if v := e.Publish(); v.Digest() != v.RecomputeDigest() {
			t.Fatalf("round %d: the digest differs from the recomputed one", round)
		}
	}
	if len(changed) < 500 {
		t.Errorf("changed %d identities, want at least 500", len(changed))
	}
}

// The strings passed to Expect alias a log entry, whose buffer may be reused at the next index.
func TestExpect_ResetAtNextIndex(t *testing.T) {
	e, ids := mixedEditor()
	text := []byte(ids[0].Key)
	id := placement.Identity{Kind: ids[0].Kind, Key: unsafe.String(&text[0], len(text))}
	e.Expect([]placement.Identity{id})
	e.SetPosition(10, 1)
	copy(text, ids[6].Key)
	if want, _ := e.View().Lookup(ids[6]); e.Seek(id) != want || want.Epoch != 7 {
		t.Errorf("Seek(%v) used the key from the previous index, want %+v", id, want)
	}
}
