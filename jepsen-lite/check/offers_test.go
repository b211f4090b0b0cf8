package check

import (
	"testing"

	"github.com/berth/berth/jepsen-lite/history"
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
