package output_test

import (
	"encoding/json"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient/apiv1"
)

func TestMarshal_EmptyLists(t *testing.T) {
	type item struct {
		Tags []string `json:"tags,omitempty"`
	}
	type result struct {
		Z     int64           `json:"z,string"`
		item                  // embedded
		Items []*item         `json:"items"`
		Count int             `json:"count,omitempty"`
		None  *item           `json:"none,omitempty"`
		Skip  []string        `json:"-"`
		Raw   json.RawMessage `json:"raw,omitempty"`
	}
	for _, test := range []struct {
		value any
		want  string
	}{
		{&apiv1.ListLocksResponse{}, `{"locks":[]}`},
		{&apiv1.ListLocksResponse{Locks: []*apiv1.Lock{{Name: "l"}}}, `{"locks":[{"name":"l","claims":[]}]}`},
		{&apiv1.GetLockResponse{Lock: &apiv1.Lock{}}, `{"lock":{"claims":[]}}`},
		{&apiv1.ListResponse{}, `{"placements":[]}`}, // and no nextPageToken
		{&apiv1.Error{Metadata: map[string]string{"k": "v"}, RetryAfter: durationpb.New(time.Second)}, `{"metadata":{"k":"v"},"retryAfter":"1s"}`},
		{result{}, `{"z":"0","tags":[],"items":[]}`},
		{&result{Items: []*item{{}, nil, {[]string{"a"}}}, Raw: []byte("7")}, `{"z":"0","tags":[],"items":[{"tags":[]},null,{"tags":["a"]}],"raw":7}`},
		{map[string]any{"files": []string(nil), "at": time.Unix(0, 0).UTC(), "no": nil}, `{"at":"1970-01-01T00:00:00Z","files":[],"no":null}`},
		{[]item(nil), `[]`},
	} {
		if got, err := output.Marshal(test.value, false); err != nil || string(got) != test.want {
			t.Errorf("%T: got %s, %v, want %s", test.value, got, err, test.want)
		}
	}
}
