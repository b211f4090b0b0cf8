package admincmd

import (
	"regexp"
	"strings"
	"testing"

	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient/apiv1"
)

func TestRebalancerTable_Requests(t *testing.T) {
	status := &apiv1.GetRebalancerResponse{Kinds: []*apiv1.KindBalance{{
		Name: "cart", State: apiv1.KindBalance_EVEN, RebalanceBy: "requests", NotReporting: []string{"old"},
		Members: []*apiv1.KindBalance_Member{
			{Name: "a", Weight: 1, Owned: 7, Share: 7, RequestRate: new(1234.56), RequestShare: new(1200.0)},
			{Name: "old", Weight: 1, Owned: 9, Share: 9},
		},
		BusyKeys: []*apiv1.KindBalance_BusyKey{{Key: "42", Member: "a", RequestRate: 1200}, {Member: "b", RequestRate: 900}},
	}}}
	var got strings.Builder
	if err := (&output.Printer{Out: &got}).Table(func(r *output.Rows) { rebalancerTable(r, status) }); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`a +1 +1,234.6/s +7 +1,200.0/s`, `old +1 +- +9 +-`, `cart/42 alone fills a with 1,200.0/s`,
		`a secret key of cart alone fills b`, `report no requests: old`,
	} {
		if !regexp.MustCompile(want).MatchString(got.String()) {
			t.Errorf("got\n%s\nwant a match for %q", &got, want)
		}
	}
}

func TestRebalancerTable_NotCalledEven(t *testing.T) {
	for want, k := range map[string]*apiv1.KindBalance{
		`(?s)cart +holding.*the rate of w3 did not rise`: {NotRising: []string{"w3"}},
		`(?s)cart +holding.*used up its budget`:          {BudgetUsedUp: true},
		`(?s)cart +unknown.*cart waits for more`:         {RatesTooLow: true, WaitsFor: "more requests"},
		`(?s)cart +unknown.*cart waits for steadier`:     {RatesIrregular: true, WaitsFor: "steadier rates"},
	} {
		k.Name, k.State, k.RebalanceBy = "cart", apiv1.KindBalance_EVEN, "requests"
		status := &apiv1.GetRebalancerResponse{Kinds: []*apiv1.KindBalance{k}}
		var got strings.Builder
		if err := (&output.Printer{Out: &got}).Table(func(r *output.Rows) { rebalancerTable(r, status) }); err != nil {
			t.Fatal(err)
		}
		if !regexp.MustCompile(want).MatchString(got.String()) || strings.Contains(got.String(), "even") {
			t.Errorf("got\n%s\nwant a match for %q, and no kind that is called even", &got, want)
		}
	}
}
