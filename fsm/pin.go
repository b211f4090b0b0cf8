package fsm

import (
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// placePinned applies a Place command that has On, with which a member places an identity on itself.
//
// A member does that if it already holds the identity's state, so no other member could serve the identity.
// The rules that only choose between members therefore do not apply: the strategy, cordons, capacities,
// health, and the kind's minimum of members. The rules that forbid a placement still apply: a block, a drain,
// a missing required label, and an existing owner.
func (m *Machine) placePinned(c *Place) Result {
	v := m.edit.View()
	if v.Cluster.FeatureLevel < PinLevel {
		return Result{Verdict: placement.LevelNotReached}
	}
	member := m.aliveMember(c.On)
	if member == nil {
		return Result{Verdict: placement.MemberGone}
	}
	// Only the member's own caller may pin. A pin ignores capacities and cordons, so any other client could
	// use it to overfill the member, or to keep the member from leaving.
	if !placement.MayUse(m.caller.name, member.Caller) {
		return Result{Verdict: placement.Denied}
	}
	r := m.transition(c.Identity, func(e placement.Entry) (placement.Entry, placement.Verdict) {
		if e.Phase != placement.Absent {
			return e.Place(m.epoch(), false, nil)
		}
		if _, blocked := v.Block(snapshot.Subject{Identity: c.Identity}); blocked {
			return e, placement.Blocked
		}
		p := m.plan(c.Identity.Kind)
		_, lacksLabel := p.settings.Missing(member)
		if member.State != placement.MemberLive || !member.Hosts(c.Identity.Kind) || lacksLabel {
			return e, placement.NotEligible
		}
		return e.Place(m.epoch(), m.settlesOnPlace(p, c), func() placement.Choice {
			return placement.Choice{Owner: c.On, Reason: placement.ReasonPinned}
		})
	})
	if r.Verdict == placement.Done {
		m.edit.DropMove(c.Identity)
	}
	return r
}
