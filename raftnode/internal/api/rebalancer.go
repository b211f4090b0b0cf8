package api

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/leader/rebalance"
)

// rebalancerService implements the Rebalancer service.
type rebalancerService struct {
	apiv1.UnimplementedRebalancerServer
	*serving.Base
}

// balanceKindsMax and balanceMembersMax bound a response of GetRebalancer to a few megabytes.
const balanceKindsMax, balanceMembersMax = 100, 100

// GetRebalancer returns the rebalancer's settings and a page of its kinds.
func (s *rebalancerService) GetRebalancer(ctx context.Context, req *apiv1.GetRebalancerRequest) (*apiv1.GetRebalancerResponse, error) {
	if req.PageToken != "" && placement.ValidateKind(req.PageToken) != nil {
		return nil, apimsg.Invalid("invalid page token: must be the next_page_token of GetRebalancer")
	}
	t, v, err := s.LeaderView(ctx)
	if err != nil {
		return nil, err
	}
	status := t.Driver.Rebalancer.Status()
	resp := &apiv1.GetRebalancerResponse{
		Settings: rebalancerSettingsMessage(status.Settings), Moving: uint32(status.Moving),
		Started: status.Started, Arrived: status.Arrived, Failed: status.Failed, Read: s.ReadInfo(ctx, v),
	}
	size, caller := min(apimsg.PageSize(req.PageSize, balanceKindsMax), balanceKindsMax), access.CallerOf(ctx)
	for _, k := range status.Kinds {
		if k.Name <= req.PageToken || !caller.MayUse(k.Name) {
			continue
		}
		if len(resp.Kinds) == size {
			resp.NextPageToken = resp.Kinds[size-1].Name
			break
		}
		resp.Kinds = append(resp.Kinds, kindBalanceMessage(k))
	}
	return resp, nil
}

func rebalancerSettingsMessage(s placement.RebalancerSettings) *apiv1.RebalancerSettings {
	return &apiv1.RebalancerSettings{
		Paused:   s.Paused,
		Rate:     s.Rate,
		AtOnce:   s.AtOnce,
		Within:   s.Within,
		HoldBack: durationpb.New(time.Duration(s.HoldBackMs) * time.Millisecond),
	}
}

func kindBalanceMessage(k rebalance.KindStatus) *apiv1.KindBalance {
	out := &apiv1.KindBalance{
		Name: k.Name, State: apiv1.KindBalance_EVEN + apiv1.KindBalance_State(k.State), WaitsFor: k.WaitsFor,
		MemberCount: uint32(len(k.Members)), Uneven: uint32(k.Uneven),
		NotReporting: firstMemberNames(k.NotReporting), NotRising: firstMemberNames(k.NotRising),
		BudgetUsedUp: k.BudgetUsedUp, RatesTooLow: k.RatesTooLow, RatesIrregular: k.RatesIrregular,
	}
	if k.ByRequests {
		out.RebalanceBy = string(placement.RebalanceByRequests)
	}
	for _, key := range k.BusyKeys {
		out.BusyKeys = append(out.BusyKeys, &apiv1.KindBalance_BusyKey{Key: key.Key, Member: string(key.Member), RequestRate: key.Rate})
	}
	deviation := func(m rebalance.MemberStatus) float64 {
		if k.ByRequests {
			return math.Abs(m.RequestRate - m.RequestShare)
		}
		return math.Abs(float64(m.Owned) - float64(m.Share))
	}
	members := slices.SortedStableFunc(slices.Values(k.Members), func(a, b rebalance.MemberStatus) int {
		return cmp.Compare(deviation(b), deviation(a))
	})
	for _, m := range members[:min(len(members), balanceMembersMax)] {
		x := &apiv1.KindBalance_Member{
			Name:        string(m.Member.ID),
			Weight:      m.Member.Weight,
			Owned:       m.Owned,
			Share:       m.Share,
			LoadIgnored: m.LoadIgnored,
		}
		if m.HasLoad {
			x.Load = &m.Load
		}
		if m.HasRequests {
			x.RequestRate, x.RequestShare = &m.RequestRate, &m.RequestShare
		}
		out.Members = append(out.Members, x)
	}
	slices.SortFunc(out.Members, func(a, b *apiv1.KindBalance_Member) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// firstMemberNames returns up to balanceMembersMax names.
func firstMemberNames(members []placement.MemberID) (names []string) {
	for _, name := range members[:min(len(members), balanceMembersMax)] {
		names = append(names, string(name))
	}
	return names
}

// rebalancerOf converts a request to a valid SetRebalancer command.
func rebalancerOf(req *apiv1.SetRebalancerRequest) (*fsm.SetRebalancer, error) {
	c := &fsm.SetRebalancer{
		Settings: placement.RebalancerSettings{
			Paused: req.GetPaused(),
			Rate:   req.GetRate(),
			AtOnce: req.GetAtOnce(),
			Within: req.GetWithin(),
		},
		Resume: req.Paused != nil && !*req.Paused,
	}
	for _, x := range []struct {
		name  string
		value *uint32
		max   int
	}{
		{"rate", req.Rate, placement.RebalanceRateMax},
		{"at once", req.AtOnce, placement.RebalanceAtOnceMax},
		{"within", req.Within, placement.RebalanceWithinMax},
	} {
		if x.value != nil && *x.value == 0 {
			return nil, apimsg.Invalid("invalid %s 0: must be 1 to %d", x.name, x.max)
		}
	}
	if req.HoldBack != nil {
		const shortest, longest = placement.RebalanceHoldBackMsMin * time.Millisecond, placement.RebalanceHoldBackMsMax * time.Millisecond
		d := req.HoldBack.AsDuration()
		if d != 0 && (d < shortest || d > longest || d%time.Millisecond != 0) {
			return nil, apimsg.Invalid("invalid hold back %v: must be 0, or %v to %v in whole milliseconds", d, shortest, longest)
		}
		c.Settings.HoldBackMs, c.DefaultHoldBack = uint32(d/time.Millisecond), d == 0
	}
	if err := c.Validate(); err != nil {
		return nil, apimsg.Invalid("%v", err)
	}
	return c, nil
}

// SetRebalancer changes the rebalancer's settings.
func (s *rebalancerService) SetRebalancer(ctx context.Context, req *apiv1.SetRebalancerRequest) (*apiv1.SetRebalancerResponse, error) {
	body, err := rebalancerOf(req)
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
	if err := t.RequireLevel(ctx, fsm.LifecycleLevel, "the rebalancer"); err != nil {
		return nil, err
	}
	command.Body = body
	r, err := t.Propose(ctx, command)
	if err != nil {
		return nil, err
	}
	if err := apimsg.VerdictError(placement.Identity{}, &r); err != nil {
		return nil, err
	}
	v := t.Group.View()
	return &apiv1.SetRebalancerResponse{
		Settings: rebalancerSettingsMessage(rebalance.Effective(v.Cluster.Rebalancer, t.Driver.MemberTTL())),
		Changed:  r.Verdict == placement.Done, Read: s.ReadInfo(ctx, v),
	}, nil
}
