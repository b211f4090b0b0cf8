package snapshot

import (
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/berth/berth/placement"
)

// The views are checked at the end, because a later edit must not change the counters of an earlier view.
func TestCounts_EqualScan(t *testing.T) {
	var views []*View
	run(t, 1, rand.New(rand.NewPCG(1, 2)), func(v *View) {
		views = append(views, v)
		if v.Index%20 == 0 {
			views = append(views, recode(t, v))
		}
	})
	filters := []Filter{{}, {Kind: "cart", Prefix: "f8"}, {Kind: "none"}, {Unsettled: true}, {Member: "m1", Phase: placement.Settled}}
	withTombstones := 0
	for i, v := range views {
		filter := filters[i%len(filters)]
		got, want := map[CountKey]uint32{}, map[CountKey]uint32{}
		v.Scan(filter, 0, scanAll, func(p Placement) bool {
			want[CountKey{p.Identity.Kind, p.Owner, p.Entry.Phase}]++
			return true
		})
		for at, done := Cursor(0), false; !done; {
			at, done = v.ScanCounts(filter, at, 50, got)
		}
		if !maps.Equal(got, want) {
			t.Fatalf("at index %d, filter %+v: got %v, want %v", v.Index, filter, got, want)
		}

		clear(want)
		for p := range v.Placements() {
			want[CountKey{Kind: p.Identity.Kind, Owner: p.Owner}]++
		}
		got, ok := v.Counters()
		if ok && !maps.Equal(got, want) {
			t.Fatalf("at index %d: got the counters %v, want %v", v.Index, got, want)
		}
		if got[CountKey{Kind: "cart"}] > 0 {
			withTombstones++
		}
	}
	if withTombstones < 100 {
		t.Errorf("the counters served %d views with tombstones, want at least 100", withTombstones)
	}
}
