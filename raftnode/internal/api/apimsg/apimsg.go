// Package apimsg builds the messages and errors of the public API (lookupclient/apiv1) from the
// types of the replicated state. So a placement, member, kind, block or error looks the same in
// every response and stream. It also parses the fields that many requests share, and holds the size
// limits of messages. Its functions have no side effects.
package apimsg

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// Retry hints.
const (
	// RetrySoon is the default hint of a retryable error.
	RetrySoon     = 50 * time.Millisecond
	retryElection = 200 * time.Millisecond
)

// Errorf returns an API error with the given reason and metadata, and the reason's usual retry
// hint.
func Errorf(r apiv1.Reason, metadata map[string]string, format string, args ...any) error {
	info, _ := r.Info()
	retry := time.Duration(0)
	if info.Retry {
		retry = RetrySoon
	}
	if r == apiv1.ReasonNoLeader || r == apiv1.ReasonNoQuorum {
		retry = retryElection
	}
	return apiv1.Status(r, fmt.Sprintf(format, args...), metadata, retry).Err()
}

// Placement converts the entry of an identity. owner is nil if it has none.
func Placement(id placement.Identity, e placement.Entry, owner *placement.Member) *apiv1.Placement {
	p := &apiv1.Placement{
		Kind: id.Kind, Key: id.Key, Phase: apiv1.Placement_Phase(e.Phase) + apiv1.Placement_ABSENT,
		Epoch: uint64(e.Epoch), Draining: e.Draining, Incarnation: uint64(e.Owner), Attempt: uint32(e.Attempt),
	}
	if owner != nil {
		p.Member, p.Address = string(owner.ID), owner.Address
		p.Reason = e.Reason.String()
	}
	return p
}

// memberStates maps each member state to its API value.
var memberStates = map[placement.MemberState]apiv1.Member_State{
	placement.MemberLive:       apiv1.Member_LIVE,
	placement.MemberDraining:   apiv1.Member_DRAINING,
	placement.MemberLeft:       apiv1.Member_LEFT,
	placement.MemberExpired:    apiv1.Member_EXPIRED,
	placement.MemberBlocked:    apiv1.Member_BLOCKED,
	placement.MemberSuperseded: apiv1.Member_SUPERSEDED,
	placement.MemberBarred:     apiv1.Member_BLOCKED,
}

// Member converts a member and its load.
func Member(m *placement.Member, load snapshot.Load) *apiv1.Member {
	out := &apiv1.Member{
		Name: string(m.ID), Incarnation: uint64(m.Incarnation), Address: m.Address, Kinds: m.Kinds, Weight: m.Weight,
		Capacity: m.Capacity, State: memberStates[m.State], DrainRate: m.DrainRate, Caller: m.Caller, Cordoned: m.Cordoned,
	}
	if m.State.Alive() {
		out.Settled, out.Pending = load.Settled, load.Pending
	}
	for _, k := range m.Unhealthy {
		out.UnhealthyKinds = append(out.UnhealthyKinds, k.Kind)
	}
	for _, l := range m.Labels {
		if out.Labels == nil {
			out.Labels = map[string]string{}
		}
		out.Labels[l.Name] = l.Value
	}
	return out
}

// Kind converts the settings of a kind in v. members is the number of live members that host it.
func Kind(v *snapshot.View, name string, members uint32) *apiv1.Kind {
	out := KindSettings(name, v.KindSettings(name))
	out.Members, out.AwaitsMembers = members, v.AwaitsMembers(name)
	return out
}

// KindSettings is like [Kind], but omits what depends on the members.
func KindSettings(name string, k placement.KindSettings) *apiv1.Kind {
	out := &apiv1.Kind{
		Name:           name,
		Strategy:       k.Strategy,
		Attempts:       uint32(k.Attempts),
		Settle:         k.Settle.String(),
		MemberCapacity: k.MemberCapacity,
		Rebalance:      k.Rebalance,
		RebalanceBy:    string(k.RebalanceBy),
		MinMembers:     k.MinMembers,
	}
	for _, l := range k.Required() {
		if out.Require == nil {
			out.Require = map[string]string{}
		}
		out.Require[l.Name] = l.Value
	}
	if k.ConfirmMs != 0 {
		out.ConfirmWithin = durationpb.New(time.Duration(k.ConfirmMs) * time.Millisecond)
	}
	return out
}

// LiveMembers returns the number of live members that host each kind.
func LiveMembers(v *snapshot.View) map[string]uint32 {
	count := map[string]uint32{}
	for _, m := range v.Roster.All() {
		if m.State != placement.MemberLive {
			continue
		}
		for _, kind := range m.Kinds {
			count[kind]++
		}
	}
	return count
}

// Block converts an entry of the block list.
func Block(b *snapshot.Block) *apiv1.BlockEntry {
	out := &apiv1.BlockEntry{
		Member: string(b.Member),
		Kind:   b.Identity.Kind,
		Key:    b.Identity.Key,
		Reason: b.Reason,
		By:     b.By,
		Since:  timestamppb.New(Time(b.Since)),
		Caller: b.Caller,
	}
	if b.Until != 0 {
		out.Until = timestamppb.New(Time(b.Until))
	}
	return out
}

// Time converts a reading of the replicated clock, in Unix milliseconds.
func Time(ms uint64) time.Time { return time.UnixMilli(int64(min(ms, 1<<53))).UTC() }

// Timestamp converts a reading of the replicated clock. It returns nil for zero, which means
// unknown.
func Timestamp(ms uint64) *timestamppb.Timestamp {
	if ms == 0 {
		return nil
	}
	return timestamppb.New(time.UnixMilli(int64(min(ms, 1<<53))))
}
