package forward

import (
	"testing"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/snapshot"
)

// The follower's record of the leader may be missing, or predate a downgrade.
func TestCheckLeader_StaleRecord(t *testing.T) {
	e := snapshot.NewEditor(snapshot.Empty())
	e.SetCluster(snapshot.Cluster{ID: "c", FeatureLevel: 1})
	if err := e.PutServer(snapshot.Server{Name: "s1", FeatureLevel: fsm.FeatureLevel}); err != nil {
		t.Fatal(err)
	}
	v, req := e.Publish(), &apiv1.PlaceRequest{Keep: true}
	for i, tt := range []struct {
		err  error
		want apiv1.Reason
	}{
		{checkLeaderVersion(v, "s2", req), apiv1.ReasonNoLeader},
		{checkLeaderVersion(v, "s2", &apiv1.PlaceRequest{}), ""},
		{checkLeaderVersion(v, "s1", req), ""},
		{checkLeaderResponse(v, req, &apiv1.PlaceResponse{}), apiv1.ReasonUnsupportedVersion},
		{checkLeaderResponse(v, req, &apiv1.PlaceResponse{Kept: true}), ""},
	} {
		if got, _, _ := apiv1.ReasonOf(tt.err); got != tt.want {
			t.Errorf("case %d: got %v, want reason %q", i, tt.err, tt.want)
		}
	}
}
