package memberstream

import (
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/lookupclient/apiv1"
)

func TestRequestReportsOf_Limits(t *testing.T) {
	got := requestReportsOf([]*apiv1.KindRequests{
		{Kind: "not-requested"},
		{Kind: "cart", Busiest: slices.Repeat([]*apiv1.KindRequests_Key{{Key: "k"}}, 1000)},
		{Kind: "cart"},
		{Kind: "room", Busiest: []*apiv1.KindRequests_Key{{Key: strings.Repeat("k", 20_000)}}},
	}, []string{"cart", "room"})
	if len(got) != 2 || len(got[0].Busiest) != 64 || len(got[1].Busiest) != 0 {
		t.Errorf("got %.500v, want cart with 64 keys, and room with none", got)
	}
}
