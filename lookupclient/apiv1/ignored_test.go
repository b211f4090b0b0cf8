package apiv1

import "testing"

// A leader of an earlier version ignores the fields that it does not know.
func TestCheckIgnored(t *testing.T) {
	batch := func(results ...*PlaceResult) *BatchPlaceResponse {
		return &BatchPlaceResponse{Results: results}
	}
	for i, tt := range []struct {
		args, reply any
		ignored     bool
	}{
		{&PlaceRequest{}, &PlaceResponse{}, false},
		{&PlaceRequest{Keep: true}, &PlaceResponse{}, true},
		{&PlaceRequest{Keep: true}, &PlaceResponse{Kept: true}, false},
		{&BatchPlaceRequest{Keep: true}, batch(&PlaceResult{}), true},
		{&BatchPlaceRequest{Keep: true}, batch(&PlaceResult{Kept: true}, &PlaceResult{Error: &Error{}}), false},
		{&SetKindRequest{MinMembers: new(uint32(1))}, &SetKindResponse{}, false},
		{&SetKindRequest{MinMembers: new(uint32(2))}, &SetKindResponse{}, true},
		{&SetKindRequest{RebalanceBy: "Identities"}, &SetKindResponse{}, false},
		{&SetKindRequest{RebalanceBy: "requests"}, &SetKindResponse{}, true},
		{&SetKindRequest{RebalanceBy: "requests"}, &SetKindResponse{Kind: &Kind{RebalanceBy: "requests"}}, false},
		{&SetKindRequest{Rebalance: new(false)}, &SetKindResponse{}, false},
		{&SetKindRequest{Rebalance: new(true)}, &SetKindResponse{}, true},
		{&SetKindRequest{Rebalance: new(true)}, &SetKindResponse{Kind: &Kind{Rebalance: true}}, false},
	} {
		if err := CheckIgnored(tt.args, tt.reply); (err != nil) != tt.ignored {
			t.Errorf("case %d: got %v, want an error: %v", i, err, tt.ignored)
		}
	}
}
