package api_test

import (
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

func TestWarnings_LostWrites(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Leader(nil)
		report := &apiv1.ReportKindTableRequest{Kind: "cart", LostWrites: true}
		nodetest.Must(apiv1.NewKindsClient(c.Dial("member", s)).ReportKindTable(t.Context(), report))
		s.Stop()
		s.Start()
		time.Sleep(59 * time.Minute)
		wantWarnings(t, nodetest.Status(t, c, s), "LOST_WRITES: the database of the kind cart has lost confirmed writes")
		wantMetric(t, nodetest.HTTP(t, c, s), "berth_kinds_with_lost_writes", 1)
		time.Sleep(time.Minute)
		wantWarnings(t, nodetest.Status(t, c, s))
		wantMetric(t, nodetest.HTTP(t, c, s), "berth_kinds_with_lost_writes", 0)
	})
}

func TestKindTable_BelowLevel(t *testing.T) {
	older := func(c *raftnode.Config) { c.Seams.FeatureLevel = fsm.TableLevel - 1 }
	nodetest.WithCluster(t, 3, older, func(t *testing.T, c *raftnodetest.Cluster) {
		kinds := apiv1.NewKindsClient(c.Dial("member", anyFollower(c)))
		if table := nodetest.Must(kinds.GetKindTable(t.Context(), &apiv1.GetKindTableRequest{Kind: "cart"})); !table.BelowLevel {
			t.Errorf("got %v, want a record below the level", table)
		}
		_, err := kinds.AcceptKindTable(t.Context(), &apiv1.AcceptKindTableRequest{Kind: "cart", Id: "1"})
		nodetest.WantReason(t, "AcceptKindTable", err, apiv1.ReasonUnsupportedVersion, "berth upgrade finalize")
		_, err = kinds.AcceptKindTable(t.Context(), &apiv1.AcceptKindTableRequest{Kind: "cart"})
		nodetest.WantReason(t, "AcceptKindTable without an ID", err, apiv1.ReasonInvalidArgument, "ID is empty")
	})
}
