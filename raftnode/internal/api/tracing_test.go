package api

import (
	"testing"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// leaseholder is a Backend with a valid read lease.
type leaseholder struct{ holder }

func (h *leaseholder) Leased() (*snapshot.View, *raftgroup.ReadLease, lease.Instant) {
	return h.view, &raftgroup.ReadLease{Lease: lease.Lease{Expiry: 2}}, 1
}
func (h *leaseholder) CountLookup(serving.Path) {}

// lookupAllocations is how many allocations an untraced lookup under a read lease needs.
const lookupAllocations = 5

func TestLookup_UntracedAllocations(t *testing.T) {
	s := New(&leaseholder{holder{view: listed(t, 100).Publish()}}, nil)
	req := &apiv1.LookupRequest{Kind: "cart", Key: "k1"}
	got := testing.AllocsPerRun(1000, func() {
		if _, err := s.Lookup(t.Context(), req); err != nil {
			t.Fatal(err)
		}
	})
	if got > lookupAllocations {
		t.Errorf("got %v allocations, want at most %v", got, lookupAllocations)
	}
}
