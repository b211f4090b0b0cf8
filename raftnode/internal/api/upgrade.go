package api

import (
	"context"
	"strings"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/peers/levels"
)

// FinalizeUpgrade raises the cluster to the highest feature level that any server supports.
func (s *clusterService) FinalizeUpgrade(ctx context.Context, _ *apiv1.FinalizeUpgradeRequest) (*apiv1.FinalizeUpgradeResponse, error) {
	t, _, err := s.LeaderView(ctx) // a deposed leader may not know of an upgraded server
	if err != nil {
		return nil, err
	}
	t.AwaitRegistrations(ctx, t.Census().Newest())
	level := max(1, t.Census().Newest())
	previous, ok, err := s.Backend.RaiseLevel(ctx, level, "berth upgrade finalize")
	if err != nil {
		return nil, apimsg.OutcomeError(err)
	}
	if !ok {
		return nil, apimsg.Errorf(apiv1.ReasonUnsupportedVersion, serving.LevelData(level),
			"cannot finalize the upgrade: not all servers are known to support feature level %d; nothing was changed. "+
				"Upgrade and start, or remove: %s",
			level, strings.Join(t.Census().Below(level), ", "))
	}
	return &apiv1.FinalizeUpgradeResponse{
		FeatureLevel:         max(previous, level),
		PreviousFeatureLevel: previous,
		Enabled:              fsm.FeaturesBetween(previous, level),
		Read:                 s.ReadInfo(ctx, t.Group.View()),
	}, nil
}

// pendingUpgrade returns what FinalizeUpgrade would do to a cluster at a level, or nil if it has
// nothing to do.
func pendingUpgrade(c levels.Census, level uint32) *apiv1.PendingUpgrade {
	newest := c.Newest()
	if newest <= level {
		return nil
	}
	return &apiv1.PendingUpgrade{FeatureLevel: newest, Enables: fsm.FeaturesBetween(level, newest), WaitsFor: c.Below(newest)}
}
