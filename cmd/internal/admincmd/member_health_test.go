package admincmd

import (
	"strings"
	"testing"

	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient/apiv1"
)

func TestMemberTable_Unhealthy(t *testing.T) {
	var out strings.Builder
	healthy := &apiv1.Member{Name: "a", State: apiv1.Member_LIVE}
	sick := &apiv1.Member{Name: "b", State: apiv1.Member_LIVE, UnhealthyKinds: []string{"cart", "room"}}
	if err := (&output.Printer{Out: &out}).Table(func(r *output.Rows) { memberTable(r, healthy, sick) }); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(out.String(), "\n")
	if strings.Contains(lines[1], "unhealthy") || !strings.Contains(lines[2], "live, unhealthy for cart,room") {
		t.Errorf("want only b shown as unhealthy in:\n%s", &out)
	}
}
