package fsm

import (
	"strings"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// placeKept applies a Place that has Keep or IfKept set.
func (m *Machine) placeKept(c *Place, h hints) Result {
	v := m.edit.View()
	if v.Cluster.FeatureLevel < LifecycleLevel {
		return Result{Verdict: placement.LevelNotReached}
	}
	k, kept := v.Kept(c.Identity)
	switch {
	case c.IfKept && !kept:
		return Result{Verdict: placement.NotPlaced}
	case c.IfKept:
		c.Near = k.Near
		return m.place(c, h)
	case !kept && v.KeptCount() >= snapshot.KeptMax:
		return Result{Verdict: placement.LimitReached}
	}
	if _, blocked := v.Block(snapshot.Subject{Identity: c.Identity}); blocked {
		return Result{Verdict: placement.Blocked} // even if its owner has yet to release it
	}
	r := m.place(c, h)
	if !r.Verdict.OK() {
		return r
	}
	if !kept {
		k = snapshot.Kept{Identity: cloneIdentity(c.Identity), Epoch: m.epoch(), Since: v.Time}
	}
	k.Near = placement.Near{
		Member: placement.MemberID(strings.Clone(string(c.Near.Member))),
		Label:  placement.Label{Name: strings.Clone(c.Near.Label.Name), Value: strings.Clone(c.Near.Label.Value)},
	}
	_ = m.edit.PutKept(k) // the limit was checked above
	// Even if it was kept already: a delayed duplicate must not undo a later removal.
	m.retainResult = true
	return r
}

// settlesOnPlace reports whether the placement that c makes needs no confirmation. That of a kept
// identity always does, because no request may ever come to make its owner activate it.
func (m *Machine) settlesOnPlace(p *plan, c *Place) bool {
	if p.settings.Settle != placement.SettleOnPlace || c.Keep {
		return false
	}
	_, kept := m.edit.View().Kept(c.Identity)
	return !kept
}
