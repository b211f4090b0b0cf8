package snapshot

import (
	"fmt"
	"testing"

	"github.com/berth/berth/placement"
)

// pageOf returns a page with n packed keys of kind 1 that share one tag. If mixed is set, it adds
// an unpacked key.
func pageOf(n int, mixed bool, tag byte) *page {
	var p *page
	for i := range n {
		p = p.with(1, tag, &key{kind: 1, packed: true, uuid: uuid{uint64(i), 7}}, valueOf(placement.Entry{Phase: placement.Settled, Epoch: placement.Epoch(i)}, 0))
	}
	if mixed {
		p = p.with(1, tag, &key{kind: 1, text: "text"}, valueOf(placement.Entry{Phase: placement.Settled, Epoch: 99}, 0))
	}
	return p
}

func TestPage_FindWithEqualTags(t *testing.T) {
	for _, mixed := range []bool{false, true} {
		for n := range 60 {
			p := pageOf(n, mixed, 5)
			for i := range n + 1 {
				k := key{kind: 1, packed: true, uuid: uuid{uint64(i), 7}}
				at := p.find(5, &k)
				if (at != 0) != (i < n) || at != 0 && p.value(at).number != uint64(i) {
					t.Fatalf("find of key %d among %d = %d, want its record only if it was added", i, n, at)
				}
				other := k
				other.kind = 2
				tail := k
				tail.uuid.hi = 8
				if p.find(5, &other) != 0 || p.find(5, &tail) != 0 || p.find(6, &k) != 0 {
					t.Fatalf("key %d of %d is found with another kind, suffix or tag", i, n)
				}
			}
			if at := p.find(5, &key{kind: 1, text: "text"}); (at != 0) != mixed || at != 0 && p.value(at).number != 99 {
				t.Fatalf("find of the text key among %d = %d, want its record only in a mixed page", n, at)
			}
			if p.find(5, &key{kind: 1, text: "tex"}) != 0 || p.find(5, &key{kind: 2, text: "text"}) != 0 {
				t.Fatal("find returned a record for a text key that was not added")
			}
		}
	}
}

// A client that knows the hash seed can choose keys that all fall into one bucket. The page becomes
// wide, and later shrinks again.
func TestPage_Wide(t *testing.T) {
	text := func(i int) *key { return &key{kind: 1, text: fmt.Sprintf("%0*d", 1+i%placement.KeyBytesMax, i)} }
	packed := func(i int) *key { return &key{kind: 1, packed: true, uuid: uuid{uint64(i), 7}} }
	for name, keyOf := range map[string]func(int) *key{"texts": text, "UUIDs": packed} {
		t.Run(name, func(t *testing.T) {
			const n = 9000 // more than the head's count field can hold
			s := func(i int) recordValue {
				return valueOf(placement.Entry{Phase: placement.Settled, Epoch: placement.Epoch(i)}, 0)
			}
			check := func(p *page, from, to int) {
				t.Helper()
				if p.count() != to-from {
					t.Fatalf("got %d records, want %d", p.count(), to-from)
				}
				for i := from; i < to; i += 97 {
					if at := p.find(byte(i), keyOf(i)); at == 0 || p.value(at).number != uint64(i) {
						t.Fatalf("find of key %d in [%d, %d) = %d, want its record", i, from, to, at)
					}
				}
			}
			f := startPage(1, n-1, name == "texts", func() (bytes int) {
				for i := range n - 1 {
					bytes += keyOf(i).size()
				}
				return bytes
			}())
			for i := range n - 1 {
				f.next(byte(i), keyOf(i).size()).init(keyOf(i), s(i))
			}
			p := f.page.with(2, byte((n-1)%256), keyOf(n-1), s(n-1))
			check(p, 0, n)
			q := p.clone(3)
			q.set(q.find(0, keyOf(0)), s(0))
			check(q, 0, n)
			keep := make([]bool, n)
			for i := n - 50; i < n; i++ {
				keep[i] = true
			}
			few := q.filter(4, keep)
			check(few, n-50, n)
			if few.wide() || !p.wide() || !q.wide() || q.gen() != 3 || few.mixed() != (name == "texts") {
				t.Errorf("wide = %v for 50 records and, for %d, %v; want false and true", few.wide(), n, p.wide())
			}
			for i := range keep {
				keep[i] = !keep[i]
			}
			check(joinPages(5, q.filter(4, keep), few), 0, n)
		})
	}
}

func TestPage_CandidateIsInBounds(t *testing.T) {
	for _, mixed := range []bool{false, true} {
		for n := 1; n < 60; n++ {
			p := pageOf(n, mixed, 5)
			for _, tag := range []byte{0, 4, 5, 6, 255} {
				if at := p.candidate(tag); at < recordsAt(p.count(), mixed) || at+recordHeaderBytes > p.size() {
					t.Fatalf("candidate(%d) among %d records = %d, want a record within the page's %d bytes", tag, n, at, p.size())
				}
			}
		}
	}
}

// Packed pages match the allocator's size classes, so no memory is wasted and no record straddles a
// cache line.
func TestPage_PackedRecordsAreAligned(t *testing.T) {
	for n := 1; n <= 15; n++ {
		if p := pageOf(n, false, 1); p.size() != 32*(n+1) || packedAt(n)%32 != 0 {
			t.Errorf("a page of %d records has %d bytes and starts them at %d, want 32 bytes per record plus 32, aligned", n, p.size(), packedAt(n))
		}
	}
}
