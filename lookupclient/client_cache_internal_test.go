package lookupclient

import (
	"testing"

	"github.com/berth/berth/placement"
)

// Only settled, linearizable results are cached, and a hit is marked as having no guarantee.
func TestLookupCache_Put(t *testing.T) {
	c := newLookupCache(&Client{}, 4, nil)
	c.close() // do not start the watch
	c.entries.Reset(0)
	settled := Placement{
		Identity: placement.Identity{Kind: "cart", Key: "1"}, Phase: placement.Settled,
		Member: "m1", Address: "10.0.0.1:9000", Epoch: 8, Draining: true, Index: 15,
	}
	stale, pending := settled, settled
	stale.Level, pending.Phase = Stale, placement.Pending
	for _, p := range []Placement{stale, pending} {
		c.put(p)
		if _, ok := c.get(p.Identity); ok {
			t.Errorf("%+v was cached", p)
		}
	}

	c.put(settled)
	want := settled
	want.Level, want.Age, want.Cached = Stale, -1, true
	if got, _ := c.get(settled.Identity); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
