package forward

import (
	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/parse"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/snapshot"
)

// A leader ignores the fields of a request that its version does not know, and reports success. So
// a follower does not forward a request to a leader that is too old for it.

// leaderLevelFor returns the feature level that a leader's version must support to understand all of
// a request, and names the part that needs it. The level is zero if every version does.
func leaderLevelFor(req any) (level uint32, part string) {
	switch r := req.(type) {
	case interface{ GetKeep() bool }:
		if r.GetKeep() {
			return fsm.LifecycleLevel, "keep"
		}
	case *apiv1.SetKindRequest: // switching a setting off holds for an old leader, too
		if _, isDefault := parse.Enum(r.GetRebalanceBy(), "", string(placement.RebalanceByIdentities)); !isDefault {
			return fsm.BalanceLevel, "rebalance_by"
		}
		if _, balanced := parse.Enum(r.GetStrategy(), placement.Balanced{}.Name()); balanced {
			return fsm.BalanceLevel, fsm.BalancedFeature
		}
		if r.GetRebalance() {
			return fsm.LifecycleLevel, "rebalance"
		}
		if r.GetMinMembers() > 1 {
			return fsm.LifecycleLevel, "min_members"
		}
	case *apiv1.ListMembersRequest: // without a token, all members are a correct result
		if r.PageToken != "" {
			return fsm.LifecycleLevel, "page_token"
		}
	case *apiv1.GetRebalancerRequest, *apiv1.SetRebalancerRequest:
		return fsm.LifecycleLevel, "the rebalancer"
	case *apiv1.CordonMemberRequest:
		return fsm.OfferLevel, fsm.CordonFeature
	case *apiv1.FinalizeUpgradeRequest:
		return fsm.OfferLevel, "finalizing an upgrade"
	case *apiv1.ListAlarmsRequest, *apiv1.ClearAlarmRequest:
		return fsm.AlarmLevel, fsm.AlarmFeature
	}
	return 0, ""
}

// checkLeaderVersion returns UNSUPPORTED_VERSION if the leader is too old for a request, or NO_LEADER
// if its version is not known yet.
func checkLeaderVersion(v *snapshot.View, leader string, req any) error {
	level, part := leaderLevelFor(req)
	if level <= v.Cluster.FeatureLevel {
		return nil
	}
	s, registered := v.Server(leader)
	switch {
	case !registered:
		return apimsg.Errorf(apiv1.ReasonNoLeader, nil, "leader %s has not registered its version yet; nothing was changed", leader)
	case s.FeatureLevel < level:
		return apimsg.Errorf(apiv1.ReasonUnsupportedVersion, serving.LevelData(level),
			"leader %s is too old for %s; nothing was changed. First finish upgrading the servers", leader, part)
	}
	return nil
}

// checkLeaderResponse returns UNSUPPORTED_VERSION if the leader has ignored part of a request that
// passed checkLeaderVersion with v. That happens if the leader was downgraded, and v predates its
// new registration.
func checkLeaderResponse(v *snapshot.View, req, resp any) error {
	if level, _ := leaderLevelFor(req); level <= v.Cluster.FeatureLevel {
		return nil
	}
	return apiv1.CheckIgnored(req, resp)
}
