package snapshot

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/placement"
)

// checkScan compares scans that use random filters and limits with the full list of placements.
func checkScan(t *testing.T, v *View) {
	t.Helper()
	rng := rand.New(rand.NewPCG(v.Index, 3))
	for range 3 {
		f := Filter{
			Kind:      []string{"", "", "cart", "room", "unknown"}[rng.IntN(5)],
			Prefix:    []string{"", "", "key-1", "f81d4fae-7dec-11d0-a765-00000000000", "f81d", "f81d4fae-7dec-11d0-a765-000000000003x", "z"}[rng.IntN(7)],
			Member:    placement.MemberID([]string{"", "", "m1", "m2", "m9"}[rng.IntN(5)]),
			Phase:     []placement.Phase{0, 0, placement.Pending, placement.Settled, placement.Tombstone}[rng.IntN(5)],
			Unsettled: rng.IntN(4) == 0,
			Open:      rng.IntN(4) == 0,
		}
		var want []Placement
		for p := range v.Placements() {
			if (f.Kind == "" || p.Identity.Kind == f.Kind) && strings.HasPrefix(p.Identity.Key, f.Prefix) &&
				(f.Member == "" || p.Owner != nil && p.Owner.ID == f.Member) && (f.Phase == 0 || p.Entry.Phase == f.Phase) &&
				(!f.Unsettled || p.Entry.Phase != placement.Settled) && (!f.Open || p.Entry.Phase == placement.Pending || p.Entry.Draining) {
				want = append(want, p)
			}
		}
		var got []Placement
		for next, whole := Cursor(0), false; !whole; {
			size := 1 + rng.IntN(8)
			n := 0
			next, whole = v.Scan(f, next, 1+rng.IntN(60), func(p Placement) bool {
				if n == size {
					return false
				}
				n++
				got = append(got, p)
				return true
			})
		}
		if !slices.Equal(got, want) {
			t.Fatalf("at index %d: a scan for %+v finds %v, want %v", v.Index, f, got, want)
		}
	}
}

// A scan that matches nothing still stops at its limit, and resumes from there.
func TestScan_WithoutMatchesIsBounded(t *testing.T) {
	e := newTestEditor()
	e.Join(member("m1", 1))
	const n = 20_000
	for i := range n {
		e.Seek(placement.Identity{Kind: "cart", Key: fmt.Sprint(i)})
		e.Put(placement.Entry{Phase: placement.Settled, Owner: 1, Epoch: placement.Epoch(i + 1)})
	}
	v := e.Publish()
	const limit = 100
	scans := 0
	for next, whole := Cursor(0), false; !whole; scans++ {
		before := next
		next, whole = v.Scan(Filter{Member: "m2"}, next, limit, func(Placement) bool { return true })
		if next <= before {
			t.Fatalf("a scan from %x returned cursor %x, want progress", before, next)
		}
	}
	if least, most := n/limit, (n+v.table.buckets)/limit+v.table.buckets; scans < least || scans > most {
		t.Errorf("%d scans of %d records, want %d to %d", scans, limit, least, most)
	}
	for limit := range 40 {
		n := 0
		v.Scan(Filter{}, 0, limit, func(Placement) bool { n++; return true })
		if n > limit {
			t.Errorf("a scan with limit %d returned %d records", limit, n)
		}
	}
	// Empty buckets count against the limit.
	e = newTestEditor()
	e.v.table.buckets = 0
	for range 1000 {
		e.v.table.grow(e.v.gen)
	}
	scans = 0
	for next, whole := Cursor(0), false; !whole; scans++ {
		next, whole = e.v.Scan(Filter{}, next, limit, func(Placement) bool { return true })
	}
	if scans != 10 && scans != 11 {
		t.Errorf("1,000 empty buckets took %d scans, want 10 or 11", scans)
	}
	// An arbitrary cursor from an untrusted client is harmless.
	for _, c := range []Cursor{1 << 63, ^Cursor(0), cursorOf(0, 1<<cursorRecordBits-1), cursorOf(12345, 0)} {
		v.Scan(Filter{}, c, limit, func(Placement) bool { return true })
	}
}

// A client that knows the seed can put any number of identities into one bucket. A paged scan
// returns each once, and terminates.
func TestScan_LargeBucket(t *testing.T) {
	const n, piece = 70_000, 7000
	for bucket := range 2 {
		e := newTestEditor()
		e.Join(member("m1", 1))
		f := startPage(e.v.gen, n, false, n*packedRecordBytes)
		for i := range n {
			f.next(0, packedRecordBytes).init(&key{packed: true, uuid: uuid{lo: uint64(i)}}, valueOf(placement.Entry{Phase: placement.Settled, Epoch: 1}, 0))
		}
		e.v.table.grow(e.v.gen)
		e.v.table.grow(e.v.gen)
		e.v.table.setPage(e.v.gen, bucket, f.page)
		v, seen, scans := e.Publish(), map[string]bool{}, 0
		for next, whole := Cursor(0), false; !whole && scans <= n/piece; scans++ {
			next, whole = v.Scan(Filter{}, next, piece, func(p Placement) bool { seen[p.Identity.Key] = true; return true })
		}
		if len(seen) != n || scans != n/piece+1 {
			t.Errorf("bucket %d: %d scans with limit %d returned %d identities, want %d", bucket, scans, piece, len(seen), n)
		}
	}
}

func BenchmarkScan(b *testing.B) {
	v := benchEditor().Publish()
	for _, f := range []struct {
		name string
		Filter
	}{{"nothing", Filter{Member: "m99"}}, {"prefix", Filter{Prefix: "zzz"}}, {"kind", Filter{Kind: "shipment", Phase: placement.Pending}}} {
		b.Run(f.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				v.Scan(f.Filter, 0, scanAll, func(Placement) bool { return true })
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(*identities), "ns/record")
		})
	}
}

// ScanEnded returns exactly what an incarnation owned when it ended, for any limit.
func TestScanEnded(t *testing.T) {
	e := newTestEditor()
	for i := range 3 {
		e.Join(member(fmt.Sprint("m", i+1), placement.Incarnation(i+1)))
	}
	put := func(i int, entry placement.Entry) {
		e.Seek(placement.Identity{Kind: "cart", Key: fmt.Sprint(i)})
		e.Put(entry)
	}
	want := map[placement.Identity]placement.Entry{}
	for i := range 3000 {
		entry := placement.Entry{Phase: placement.Settled, Owner: placement.Incarnation(i%3 + 1), Epoch: placement.Epoch(i + 1), Reason: placement.ReasonRendezvous, Draining: i%7 == 0}
		if i%5 == 0 {
			entry.Phase, entry.Draining = placement.Pending, false
		}
		put(i, entry)
		if entry.Owner == 2 && i != 1 {
			want[placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}] = entry
		}
	}
	put(1, placement.Entry{Phase: placement.Tombstone, Removed: e.View().Index}) // released before the member ended
	e.End(2, placement.MemberExpired)
	v := e.Publish()
	for i, size := range []int{1, 7, 10_000, 100} {
		got := map[placement.Identity]placement.Entry{}
		for next, whole := Cursor(0), false; !whole; {
			n := 0
			next, whole = v.ScanEnded(placement.Incarnation(i%2*2), next, 100+size, func(id placement.Identity, entry placement.Entry) bool {
				n++
				if n > size {
					return false
				}
				got[id] = entry
				return true
			})
		}
		if !maps.Equal(got, want) {
			t.Errorf("pages of %d: got %d placements, want %d", size, len(got), len(want))
		}
	}
	none := func(placement.Identity, placement.Entry) bool { t.Error("got a placement, want none"); return false }
	if _, whole := v.ScanEnded(9, 0, scanAll, none); !whole {
		t.Error("a scan for an unknown incarnation did not finish")
	}
	e.SetPosition(v.Index+1, 1)
	e.SetBarrier(v.Index)
	if _, whole := e.Publish().ScanEnded(2, 0, scanAll, none); !whole {
		t.Error("a scan below the barrier did not finish")
	}
}
