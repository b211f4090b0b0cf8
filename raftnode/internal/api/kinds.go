package api

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/parse"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
)

// kindService implements the Kinds service.
type kindService struct {
	apiv1.UnimplementedKindsServer
	*serving.Base
}

// ListKinds returns a page of the kinds, sorted by name. The page token is the last name of the
// previous page, so any server can continue the list without keeping state.
func (s *kindService) ListKinds(ctx context.Context, req *apiv1.ListKindsRequest) (*apiv1.ListKindsResponse, error) {
	size := apimsg.PageSize(req.PageSize, apimsg.PageMax)
	if req.PageToken != "" && placement.ValidateKind(req.PageToken) != nil {
		return nil, apimsg.Invalid("invalid page token: must be the next_page_token of ListKinds")
	}
	v, err := s.QueryView(ctx, req)
	if err != nil {
		return nil, err
	}
	resp := &apiv1.ListKindsResponse{Read: s.QueryInfo(ctx, req, v), DefaultStrategy: v.Cluster.DefaultStrategy}
	members, caller := apimsg.LiveMembers(v), access.CallerOf(ctx)
	for name := range v.Kinds() {
		if name <= req.PageToken || !caller.MayUse(name) {
			continue
		}
		if len(resp.Kinds) == size {
			resp.NextPageToken = resp.Kinds[size-1].Name
			break
		}
		resp.Kinds = append(resp.Kinds, apimsg.Kind(v, name, members[name]))
	}
	return resp, nil
}

// kindOf converts a request to a SetKind command.
func kindOf(req *apiv1.SetKindRequest) (*fsm.SetKind, error) {
	if req.Attempts > placement.AttemptsMax {
		return nil, apimsg.Invalid("invalid attempts %d: must be 1 to %d", req.Attempts, placement.AttemptsMax)
	}
	c := &fsm.SetKind{Kind: req.Name}
	strategy, _ := parse.Enum(req.Strategy, placement.StrategyNames()...)
	settle, _ := parse.Enum(req.Settle, placement.SettleOnConfirm.String(), placement.SettleOnPlace.String())
	c.Settings.Strategy = cmp.Or(strategy, req.Strategy) // the state machine rejects an unknown one
	c.Settings.Attempts, c.Settings.Settle = uint8(req.Attempts), placement.SettleModeNamed(settle)
	if req.Settle != "" && c.Settings.Settle == 0 {
		return nil, apimsg.Invalid("invalid settle %.80q: must be %v or %v", req.Settle, placement.SettleOnConfirm, placement.SettleOnPlace)
	}
	if len(req.Require) > placement.RequireMax {
		return nil, apimsg.Invalid("require: %d labels, at most %d are allowed", len(req.Require), placement.RequireMax)
	}
	for i, name := range slices.Sorted(maps.Keys(req.Require)) {
		c.Settings.Require[i] = placement.Label{Name: name, Value: req.Require[name]}
	}
	c.Unset.Require = req.NoRequire
	if req.MemberCapacity != nil {
		c.Settings.MemberCapacity, c.Unset.MemberCapacity = *req.MemberCapacity, *req.MemberCapacity == 0
	}
	if req.MinMembers != nil {
		if *req.MinMembers > placement.MinMembersMax {
			return nil, apimsg.Invalid("invalid min members %d: must be 0 to %d", *req.MinMembers, placement.MinMembersMax)
		}
		c.Settings.MinMembers = max(1, *req.MinMembers) // zero would leave the setting unchanged
	}
	if req.ConfirmWithin != nil {
		within := req.ConfirmWithin.AsDuration()
		if within%time.Millisecond != 0 || within < 0 || within > placement.ConfirmMsMax*time.Millisecond {
			return nil, apimsg.Invalid("invalid confirm within %v: must be 0, or %dms to %v in whole milliseconds",
				within, placement.ConfirmMsMin, placement.ConfirmMsMax*time.Millisecond)
		}
		c.Settings.ConfirmMs, c.Unset.ConfirmMs = uint32(within/time.Millisecond), within == 0
	}
	if req.Rebalance != nil {
		c.Settings.Rebalance, c.Unset.Rebalance = *req.Rebalance, !*req.Rebalance
	}
	by, known := parse.Enum(req.RebalanceBy, string(placement.RebalanceByIdentities), string(placement.RebalanceByRequests))
	if req.RebalanceBy != "" && !known {
		return nil, apimsg.Invalid("invalid rebalance by %.80q: must be %s or %s",
			req.RebalanceBy, placement.RebalanceByIdentities, placement.RebalanceByRequests)
	}
	c.Settings.RebalanceBy = placement.RebalanceBy(by)
	return c, nil
}

// SetKind changes the settings of a kind.
func (s *kindService) SetKind(ctx context.Context, req *apiv1.SetKindRequest) (*apiv1.SetKindResponse, error) {
	body, err := kindOf(req)
	if err != nil {
		return nil, err
	}
	command, err := apimsg.RequestOf(req.Retry)
	if err != nil {
		return nil, err
	}
	t, err := s.RequireLeader()
	if err != nil {
		return nil, err
	}
	if resp, err := s.prepareSettings(ctx, t, body); resp != nil || err != nil {
		return resp, err
	}
	command.Body = body
	r, err := t.Propose(ctx, command)
	if err != nil {
		return nil, err
	}
	if r.Verdict == placement.UnknownStrategy {
		return nil, apimsg.UnknownStrategy(strconv.Quote(req.Strategy))
	}
	if err := apimsg.VerdictError(placement.Identity{}, &r); err != nil {
		return nil, err
	}
	v := t.Group.View()
	return &apiv1.SetKindResponse{
		Kind: apimsg.Kind(v, req.Name, apimsg.LiveMembers(v)[req.Name]), Changed: r.Verdict == placement.Done, Read: s.ReadInfo(ctx, v),
	}, nil
}

// requireLevelFor returns an error unless the cluster has the feature level for what s switches on.
// The highest level comes first, so that a rejected request does not raise the cluster to a lower one.
func requireLevelFor(ctx context.Context, t serving.Leader, s *placement.KindSettings) error {
	switch {
	case s.Strategy == placement.Balanced{}.Name():
		return t.RequireLevel(ctx, fsm.BalanceLevel, fsm.BalancedFeature)
	case s.RebalanceBy == placement.RebalanceByRequests:
		return t.RequireLevel(ctx, fsm.BalanceLevel, fsm.RebalanceByRequestsFeature)
	case s.Rebalance:
		return t.RequireLevel(ctx, fsm.LifecycleLevel, "the rebalancer")
	case s.MinMembers > 1:
		return t.RequireLevel(ctx, fsm.LifecycleLevel, "a minimum of members")
	}
	return nil
}

// prepareSettings makes sure that all servers can apply c. Below a setting's feature level every
// kind has its default, so restoring the default is dropped from c instead of needing the level. If
// that leaves nothing to do, it returns the call's response.
func (s *kindService) prepareSettings(ctx context.Context, t serving.Leader, c *fsm.SetKind) (*apiv1.SetKindResponse, error) {
	if err := c.Validate(); err != nil {
		return nil, apimsg.Invalid("%v", err)
	}
	if err := requireLevelFor(ctx, t, &c.Settings); err != nil {
		return nil, err
	}
	restoresDefault := c.Unset.Rebalance || c.Settings.MinMembers == 1 || c.Settings.RebalanceBy == placement.RebalanceByIdentities
	if !restoresDefault {
		return nil, nil
	}
	v, err := s.ReadView(ctx)
	if err != nil {
		return nil, s.ReadError(ctx, err)
	}
	if v.Cluster.FeatureLevel < fsm.LifecycleLevel {
		c.Unset.Rebalance, c.Settings.MinMembers = false, 0
	}
	if v.Cluster.FeatureLevel < fsm.BalanceLevel {
		c.Settings.RebalanceBy = ""
	}
	if *c != (fsm.SetKind{Kind: c.Kind}) {
		return nil, nil
	}
	return &apiv1.SetKindResponse{Kind: apimsg.Kind(v, c.Kind, apimsg.LiveMembers(v)[c.Kind]), Read: s.ReadInfo(ctx, v)}, nil
}
