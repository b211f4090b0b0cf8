package fsm

import (
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// placePinned applies a Place that has On: a member places an identity on itself.
//
// The identity's state already exists on that member, and no other could serve it. So nothing applies
// that only chooses between members: the strategy, cordons, capacities, health and the kind's minimum
// of members. What forbids the placement still does: blocks, drains, required labels and another owner.
func (m *Machine) placePinned(c *Place) Result {
	v := m.edit.View()
	if v.Cluster.FeatureLevel < PinLevel {
		return Result{Verdict: placement.LevelNotReached}
	}
	member := m.aliveMember(c.On)
	if member == nil {
		return Result{Verdict: placement.MemberGone}
	}
	// Otherwise any client could fill a member beyond its capacity, or keep it from leaving.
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
