package apimsg

import (
	"fmt"
	"strings"

	"github.com/berth/berth/internal/rpcinfo"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader"
	"github.com/berth/berth/snapshot"
)

// QueryOf returns the strategy query for placing id under epoch, and the settings of its kind.
func QueryOf(v *snapshot.View, id placement.Identity, epoch placement.Epoch) (*placement.Query, *placement.KindSettings) {
	settings := v.KindSettings(id.Kind)
	return &placement.Query{
		Identity: id, Epoch: epoch, KindCapacity: settings.MemberCapacity,
		Load: func(m *placement.Member) uint32 {
			l := v.MemberLoad(m.Incarnation)
			return l.Settled + l.Pending
		},
		KindLoad: func(m *placement.Member) uint32 { return v.MemberKindLoad(m.Incarnation, id.Kind) },
	}, &settings
}

// ExclusionReason returns why m is not eligible for a kind, or "" if it is eligible.
func ExclusionReason(v *snapshot.View, m *placement.Member, kind string) string {
	q, settings := QueryOf(v, placement.Identity{Kind: kind}, 0)
	return ExcludedText(q, settings, m, q.Excluded(settings, m))
}

// ExcludedText describes an exclusion. The text follows the member's name in a message.
func ExcludedText(q *placement.Query, settings *placement.KindSettings, m *placement.Member, x placement.Exclusion) string {
	switch x {
	case placement.ExcludedByState:
		return m.State.String()
	case placement.ExcludedByKind:
		return "does not host " + q.Identity.Kind
	case placement.ExcludedByLabel:
		l, _ := settings.Missing(m)
		return "has no label " + l.Name + "=" + l.Value
	case placement.ExcludedByCordon:
		return "is cordoned"
	case placement.ExcludedByHealth:
		return "is unhealthy: it failed to activate " + q.Identity.Kind + " where others succeeded"
	case placement.ExcludedByCapacity:
		if n := q.Load(m); m.Capacity != 0 && n >= m.Capacity {
			return fmt.Sprintf("is full: it owns %d", n)
		}
		return fmt.Sprintf("is full of %s: it owns %d", q.Identity.Kind, q.KindLoad(m))
	}
	return ""
}

// NoEligible returns NO_ELIGIBLE_MEMBER, with the reason why each member was not chosen.
func NoEligible(v *snapshot.View, id placement.Identity, failures []leader.Failure) error {
	data := IdentityData(id)
	var why []string
	code := rpcinfo.ExclusionAbsent
	failed := map[placement.MemberID]bool{}
	for _, f := range failures {
		if !failed[f.Member] {
			why = append(why, fmt.Sprintf("%s %v", f.Member, f.Failure))
			data[CandidatePrefix+string(f.Member)] = f.Failure.String()
			if f.Code != placement.FailureRefused {
				code = rpcinfo.ExclusionFailed
			}
		}
		failed[f.Member] = true
	}
	const named = 8
	hosts, total := 0, 0
	q, settings := QueryOf(v, placement.Identity{Kind: id.Kind}, 0)
	for m := range v.Members() {
		total++
		// Skip the work: there may be thousands, and the error would not change.
		if failed[m.ID] || (len(why) >= named && (hosts > 0 || !m.Hosts(id.Kind))) {
			continue
		}
		x := q.Excluded(settings, m)
		because := ExcludedText(q, settings, m, x)
		if because == "" {
			continue
		}
		if m.Hosts(id.Kind) {
			hosts++
		}
		if len(why) < named {
			why = append(why, fmt.Sprintf("%s %s", m.ID, because))
			data[CandidatePrefix+string(m.ID)] = because
			if x == placement.ExcludedByCapacity && code == rpcinfo.ExclusionAbsent {
				code = rpcinfo.ExclusionFull
			}
		}
	}
	data[rpcinfo.ExclusionKey] = code
	switch {
	case total == 0 && len(failed) == 0:
		why = []string{"the cluster has no members"}
	case hosts == 0 && len(failed) == 0:
		why = []string{fmt.Sprintf("none of the %d members hosts the kind %s", total, id.Kind)}
	}
	return Errorf(apiv1.ReasonNoEligibleMember, data, "no member is eligible for %v: %s", id, strings.Join(why, "; "))
}
