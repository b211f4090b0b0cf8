package admincmd

import (
	"strings"
	"testing"

	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient/apiv1"
)

func TestUpgradeOutput(t *testing.T) {
	status := func(level uint32, p *apiv1.PendingUpgrade) func(*output.Rows) {
		return func(r *output.Rows) { printLevel(r, &apiv1.StatusResponse{FeatureLevel: level, PendingUpgrade: p}) }
	}
	for want, fill := range map[string]func(*output.Rows){
		"feature level 4\n": status(4, nil),
		"feature level 3 · berth upgrade finalize raises it to 4 and rules out a downgrade\n": status(3, &apiv1.PendingUpgrade{FeatureLevel: 4}),
		"feature level 1 · level 4 waits for an upgrade of s3\nfinalizing would enable: a, b\n": status(1,
			&apiv1.PendingUpgrade{FeatureLevel: 4, Enables: []string{"a", "b"}, WaitsFor: []string{"s3"}}),
		"the upgrade is final: feature level 4, was 1\nenabled: a, b\n": func(r *output.Rows) {
			printFinalized(r, &apiv1.FinalizeUpgradeResponse{FeatureLevel: 4, PreviousFeatureLevel: 1, Enabled: []string{"a", "b"}})
		},
	} {
		var got strings.Builder
		if err := (&output.Printer{Out: &got}).Table(fill); err != nil || got.String() != want {
			t.Errorf("got %q, %v, want %q", &got, err, want)
		}
	}
}
