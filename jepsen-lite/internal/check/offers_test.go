package check

import (
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
	"github.com/berth/berth/placement"
)

// An offer's epoch is from index 5, but the identity is absent until its commit at index 8.
func TestOrder_AbsentBeforeOfferCommits(t *testing.T) {
	for _, tt := range []struct {
		name  string
		begin int64 // of the lookup
		valid bool
	}{{"during the Place", 15, true}, {"after the Place", 25, false}} {
		var s small
		placed := settledAt(5, true)
		placed.Read.Index = 8
		s.op(10, 20, history.Call{F: history.Place, Identity: "cart/1"}, placed)
		s.op(tt.begin, tt.begin+1, history.Call{F: history.Lookup, Identity: "cart/1", Client: "d"}, absentAt(7))
		placed.Created = false
		s.op(30, 31, history.Call{F: history.Lookup, Identity: "cart/1"}, placed)
		if r := s.result(t, "order", Options{}); (r.Valid == True) != tt.valid {
			t.Errorf("absent %s: got %s (%s), want valid %t", tt.name, r.Valid, r.Why, tt.valid)
		}
	}
}

func TestEvictions(t *testing.T) {
	for _, tt := range []struct {
		name    string
		version replay.Version
		want    Valid
	}{
		{"settled before", replay.Version{From: 6, Phase: placement.Settled, Epoch: 50}, True},
		{"ordered after", replay.Version{From: 8, Phase: placement.Settled, Epoch: 71}, True},
		{"ordered before, settled after", replay.Version{From: 8, Phase: placement.Settled, Epoch: 50}, False},
	} {
		log := &replay.Timeline{
			Identities: map[string][]replay.Version{"cart/1": {tt.version}},
			Evictions:  map[string][]replay.Eviction{"cart/1": {{Index: 7, Epoch: 70}}},
		}
		if got := new(small).result(t, "evictions", Options{Log: log}); got.Valid != tt.want {
			t.Errorf("%s: got %s, want %s: %s", tt.name, got.Valid, tt.want, got.Why)
		}
	}
}
