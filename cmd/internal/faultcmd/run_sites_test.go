package faultcmd

import (
	"strings"
	"testing"

	jepsenlite "github.com/berth/berth/jepsen-lite"
)

func TestSiteFlags_Combine(t *testing.T) {
	for _, tt := range []struct{ scenario, sites, sizes, want string }{
		{"crashes", "", "", "crashes"},
		{"failovers", "", "", "failovers-regions-5"},
		{"crashes", "zone regions", "3 5", "crashes-zone-3 crashes-zone-5 crashes-regions-3 crashes-regions-5"},
		{"crashes", "moon", "", `invalid --site "moon": must be one of zone, region, regions, short-lease`},
		{"crashes", "zone", "4", `invalid --cluster-size "4": must be 3 or 5`},
		{"crashes", "", "5", "--cluster-size needs --site"},
		{"storm", "zone", "3", "invalid --cluster-size 3: storm has two faults at a time, and needs 5 servers"},
	} {
		s, _ := jepsenlite.FindScenario(tt.scenario)
		flags := siteFlags{strings.Fields(tt.sites), strings.Fields(tt.sizes)}
		all, err := flags.combine([]jepsenlite.Scenario{s})
		var got []string
		for _, s := range all {
			got = append(got, s.Label())
		}
		if err != nil {
			got = append(got, err.Error())
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s with %v: got %q, want %q", tt.scenario, flags, got, tt.want)
		}
	}
}
