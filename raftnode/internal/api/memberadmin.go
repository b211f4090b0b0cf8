package api

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/snapshot"
)

// memberIDOf validates the member name of a request.
func memberIDOf(name string) (placement.MemberID, error) {
	id := placement.MemberID(name)
	if err := id.Validate(); err != nil {
		return id, apimsg.Invalid("%v", err)
	}
	return id, nil
}

// rejoinedError is the error for a request that was meant for an earlier incarnation of a member.
func rejoinedError(name placement.MemberID) error {
	return apimsg.Errorf(apiv1.ReasonMemberExpired, map[string]string{"member": string(name)},
		"%s has joined again; its new incarnation was not changed", name)
}

// DrainMember starts or stops draining the current incarnation of a member. A draining member gets
// no new placements, and the leader's driver evicts the ones that it owns.
func (s *memberService) DrainMember(ctx context.Context, req *apiv1.DrainMemberRequest) (*apiv1.DrainMemberResponse, error) {
	name, err := memberIDOf(req.Name)
	if err != nil {
		return nil, err
	}
	command, err := apimsg.RequestOf(req.Retry)
	if err != nil {
		return nil, err
	}
	t, v, err := s.LeaderView(ctx) // a deposed leader may not know the member
	if err != nil {
		return nil, err
	}
	m := v.Roster.Find(name)
	if m == nil {
		return nil, apimsg.MemberUnknown(req.Name)
	}
	if req.Incarnation != 0 && req.Incarnation != uint64(m.Incarnation) {
		return nil, rejoinedError(name)
	}
	command.Body = &fsm.Drain{Incarnation: m.Incarnation, Off: req.Off, Rate: req.Rate}
	r, err := t.Propose(ctx, command)
	if err != nil {
		return nil, err
	}
	if r.Verdict == placement.Barred {
		return nil, apimsg.MemberBlocked(t.Group.View(), name)
	}
	// an earlier attempt was applied to another incarnation
	if r.Verdict == placement.RequestReused && command.Again {
		return nil, apimsg.Errorf(apiv1.ReasonMemberExpired, map[string]string{"member": req.Name},
			"%s has joined again since the first attempt of this request; its new incarnation was not changed", name)
	}
	if err := apimsg.VerdictError(placement.Identity{}, &r); err != nil {
		return nil, err
	}
	v = t.Group.View()
	resp := &apiv1.DrainMemberResponse{Changed: r.Verdict == placement.Done, Read: s.ReadInfo(ctx, v)}
	if m := v.Incarnation(m.Incarnation); m != nil {
		resp.Member = apimsg.Member(m, v.MemberLoad(m.Incarnation))
		resp.Member.LeaseLeft = durationpb.New(t.Driver.LeaseLeft(m.Incarnation))
	}
	return resp, nil
}

// ExpireMember expires incarnations of a member. The leader stops renewing their leases, and
// proposes their expiry once those leases have certainly expired (M3, M4).
func (s *memberService) ExpireMember(ctx context.Context, req *apiv1.ExpireMemberRequest) (*apiv1.ExpireMemberResponse, error) {
	name, err := memberIDOf(req.Name)
	if err != nil {
		return nil, err
	}
	wait, err := waitOf(req.Wait)
	if err != nil {
		return nil, err
	}
	if len(req.Incarnations) > apimsg.HeldMax {
		return nil, apimsg.Invalid("%d incarnations, at most %d are allowed", len(req.Incarnations), apimsg.HeldMax)
	}
	// Confirm leadership first, so that the response does not describe a deposed leader's members.
	t, v, err := s.LeaderView(ctx)
	if err != nil {
		return nil, err
	}
	for _, inc := range req.Incarnations {
		if m := v.Incarnation(placement.Incarnation(inc)); m != nil && m.ID != name {
			return nil, apimsg.Invalid("incarnation %d belongs to %s, not to %s", inc, m.ID, name)
		}
	}
	list := liveIncarnations(v, name, req.Incarnations)
	if len(list) == 0 && len(req.Incarnations) == 0 {
		return nil, apimsg.MemberUnknown(req.Name)
	}
	resp := &apiv1.ExpireMemberResponse{Incarnations: req.Incarnations}
	if len(req.Incarnations) == 0 {
		for _, inc := range list {
			resp.Incarnations = append(resp.Incarnations, uint64(inc))
		}
	}
	caller, err := t.CommandCaller(ctx)
	if err != nil {
		return nil, apimsg.OutcomeError(err)
	}
	for _, inc := range list {
		_ = t.Driver.End(inc, caller) // fails only if the incarnation has already ended
	}
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	v, err = t.Group.Await(waiting, func(v *snapshot.View) bool {
		return len(liveIncarnations(v, name, resp.Incarnations)) == 0 && raftgroup.Complete(v, lastEndIndex(v, name, resp.Incarnations))
	})
	resp.Done = err == nil
	if !resp.Done {
		v = t.Group.View()
		index := lastEndIndex(v, name, resp.Incarnations)
		if !raftgroup.Complete(v, index) && len(liveIncarnations(v, name, resp.Incarnations)) == 0 {
			resp.WaitsFor, resp.Read = describeBarrierWait(t.Driver.Tenure().Hold(v), index), s.ReadInfo(ctx, v)
			return resp, nil
		}
		left := time.Duration(0)
		for _, inc := range liveIncarnations(v, name, resp.Incarnations) {
			left = max(left, t.Driver.LeaseLeft(inc))
		}
		resp.WaitsFor = fmt.Sprintf("the lease of %s to expire, in at most %v", name, left.Round(100*time.Millisecond))
	}
	resp.Read = s.ReadInfo(ctx, v)
	return resp, nil
}

// lastEndIndex returns the highest log index at which one of the given incarnations of name ended,
// or zero if none did. No response may reveal that end until the barrier has reached it (S7).
func lastEndIndex(v *snapshot.View, name placement.MemberID, of []uint64) (index uint64) {
	for _, inc := range of {
		if m := v.Incarnation(placement.Incarnation(inc)); m != nil && m.ID == name {
			index = max(index, m.Ended)
		}
	}
	return index
}

// liveIncarnations returns the live incarnations of name among of, or all of them if of is empty.
func liveIncarnations(v *snapshot.View, name placement.MemberID, of []uint64) (list []placement.Incarnation) {
	for _, inc := range of { // avoid scanning all members: waiters call this on every state change
		if m := v.Incarnation(placement.Incarnation(inc)); m != nil && m.ID == name && m.State.Alive() {
			list = append(list, m.Incarnation)
		}
	}
	if len(of) == 0 {
		for m := range v.Members() {
			if m.ID == name && m.State.Alive() {
				list = append(list, m.Incarnation)
			}
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// CordonMember cordons or uncordons the current incarnation of a member.
func (s *memberService) CordonMember(ctx context.Context, req *apiv1.CordonMemberRequest) (*apiv1.CordonMemberResponse, error) {
	name, err := memberIDOf(req.Name)
	if err != nil {
		return nil, err
	}
	command, err := apimsg.RequestOf(req.Retry)
	if err != nil {
		return nil, err
	}
	t, v, err := s.LeaderView(ctx) // a deposed leader may not know the member
	if err != nil {
		return nil, err
	}
	if err := t.RequireLevel(ctx, fsm.OfferLevel, fsm.CordonFeature); err != nil {
		return nil, err
	}
	m := v.Roster.Find(name)
	if m == nil {
		return nil, apimsg.MemberUnknown(req.Name)
	}
	if req.Incarnation != 0 && req.Incarnation != uint64(m.Incarnation) {
		return nil, rejoinedError(name)
	}
	command.Body = &fsm.Cordon{Incarnation: m.Incarnation, Off: req.Off}
	r, err := t.Propose(ctx, command)
	if err != nil {
		return nil, err
	}
	if r.Verdict == placement.RequestReused && command.Again { // an earlier attempt named another incarnation
		return nil, rejoinedError(name)
	}
	if err := apimsg.VerdictError(placement.Identity{}, &r); err != nil {
		return nil, err
	}
	v = t.Group.View()
	resp := &apiv1.CordonMemberResponse{Changed: r.Verdict == placement.Done, Read: s.ReadInfo(ctx, v)}
	if m := v.Incarnation(m.Incarnation); m != nil {
		resp.Member = apimsg.Member(m, v.MemberLoad(m.Incarnation))
		resp.Member.LeaseLeft = durationpb.New(t.Driver.LeaseLeft(m.Incarnation))
	}
	return resp, nil
}
