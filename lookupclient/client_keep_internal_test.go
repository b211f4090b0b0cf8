package lookupclient

import (
	"cmp"
	"testing"

	"github.com/berth/berth/lookupclient/apiv1"
)

// A leader of an earlier version ignores the fields that it does not know.
func TestIgnoredFields(t *testing.T) {
	batch := func(results ...*apiv1.PlaceResult) *apiv1.BatchPlaceResponse {
		return &apiv1.BatchPlaceResponse{Results: results}
	}
	for i, tt := range []struct {
		args, reply any
		ignored     bool
	}{
		{&apiv1.PlaceRequest{}, &apiv1.PlaceResponse{}, false},
		{&apiv1.PlaceRequest{Keep: true}, &apiv1.PlaceResponse{}, true},
		{&apiv1.PlaceRequest{Keep: true}, &apiv1.PlaceResponse{Kept: true}, false},
		{&apiv1.BatchPlaceRequest{Keep: true}, batch(&apiv1.PlaceResult{}), true},
		{&apiv1.BatchPlaceRequest{Keep: true}, batch(&apiv1.PlaceResult{Kept: true}, &apiv1.PlaceResult{Error: &apiv1.Error{}}), false},
		{&apiv1.SetKindRequest{MinMembers: new(uint32(1))}, &apiv1.SetKindResponse{}, false},
		{&apiv1.SetKindRequest{MinMembers: new(uint32(2))}, &apiv1.SetKindResponse{}, true},
	} {
		if err := cmp.Or(requireKept(tt.args, tt.reply), requireMinMembers(tt.args, tt.reply)); (err != nil) != tt.ignored {
			t.Errorf("case %d: %v", i, err)
		}
	}
}
