package api_test

import (
	"bytes"
	"io"
	"testing"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
	"github.com/berth/berth/snapshot"
)

// saveForLevel returns the snapshot for a caller that can read the given feature level.
func saveForLevel(t *testing.T, api apiv1.SnapshotsClient, level uint32) (*snapshot.View, error) {
	stream := nodetest.Must(api.Save(t.Context(), &apiv1.SaveRequest{FeatureLevel: level}))
	var file bytes.Buffer
	for {
		part, err := stream.Recv()
		if err == io.EOF {
			return snapshot.Decode(&file)
		}
		if err != nil {
			return nil, err
		}
		file.Write(part.Data)
	}
}

func TestSave_WholeStateOrError(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		conn := c.Dial("backup", c.Leader(nil))
		nodetest.Must(apiv1.NewKindsClient(conn).SetKind(t.Context(), &apiv1.SetKindRequest{Name: "cart", Strategy: "balanced"}))
		api := apiv1.NewSnapshotsClient(conn)

		for _, level := range []uint32{0, fsm.FeatureLevel, fsm.FeatureLevel + 1} {
			v := nodetest.Must(saveForLevel(t, api, level))
			if got := v.KindSettings("cart").Strategy; got != "balanced" || v.Cluster.FeatureLevel != fsm.FeatureLevel {
				t.Errorf("for level %d: got the strategy %s at level %d, want the whole state", level, got, v.Cluster.FeatureLevel)
			}
		}
		for range 20 { // more than the limit of exports, so a refusal must free its slot
			_, err := saveForLevel(t, api, fsm.FeatureLevel-1)
			nodetest.WantReason(t, "for a lower level", err, apiv1.ReasonUnsupportedVersion, "upgrade the berth that takes backups")
		}
	})
}
