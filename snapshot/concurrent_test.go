package snapshot

import (
	"io"
	"sync"
	"testing"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/placement"
)

// Goroutines read views through every accessor while the editor continues. This is the only test in
// the package with goroutines, so it is the only one that `make race` runs.
func TestView_ReadWhileItIsEdited(t *testing.T) {
	for seed := range uint64(longtest.Rounds(4, 1)) {
		views := make(chan *View, 16)
		var readers sync.WaitGroup
		for range 3 {
			readers.Go(func() {
				var last *View
				for v := range views {
					readAll(t, last, v)
					last = v
				}
			})
		}
		run(t, seed, nil, func(v *View) {
			if v.Index%3 == 0 {
				views <- v
			}
		})
		close(views)
		readers.Wait()
	}
}

// readAll reads everything in v, and diffs it against last unless that is nil.
func readAll(t *testing.T, last, v *View) {
	if v.RecomputeDigest() != v.Digest() {
		t.Errorf("at index %d the digest differs from the recomputed one", v.Index)
	}
	if err := v.Encode(io.Discard); err != nil {
		t.Errorf("at index %d: %v", v.Index, err)
	}
	var batch []Placement
	for p := range v.Placements() {
		if e, _ := v.Lookup(p.Identity); e != p.Entry {
			t.Errorf("at index %d: Lookup(%v) = %+v, but Placements has %+v", v.Index, p.Identity, e, p.Entry)
		}
		_, _ = v.Move(p.Identity)
		_, _ = v.Crash(p.Identity)
		batch = append(batch, Placement{Identity: p.Identity})
	}
	v.LookupBatch(batch)
	_, _ = v.When(v.Index)
	for m := range v.Members() {
		_, _ = v.MemberKindLoad(m.Incarnation, "cart"), v.Owned(m.Incarnation)
		v.ScanEnded(m.Incarnation, 0, 100, func(placement.Identity, placement.Entry) bool { return true })
	}
	_ = v.Eligible(nil, "room")
	for l := range v.Locks("") {
		for c := range l.Claims() {
			_, _, _ = v.ClaimOf(c.Session, l.Name)
		}
	}
	if last != nil && last.Index < v.Index {
		for range Diff(last, v) {
		}
	}
}
