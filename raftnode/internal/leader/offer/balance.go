package offer

import (
	"slices"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/snapshot"
)

// This file gives the balanced strategy what only the leader knows: which identities are displaced,
// which offers each member has, and which members a busy key fills.

// markDisplaced sets the hint of a command that places a displaced identity.
func (tr *Tracker) markDisplaced(c *fsm.Command) {
	if place, ok := c.Body.(*fsm.Place); ok {
		c.Displaced = tr.displaced(place.Identity)
	}
}

// newOffererLocked returns an offerer for v that also counts the offers that v lacks.
func (tr *Tracker) newOffererLocked(v *snapshot.View) *fsm.Offerer {
	tr.counted = slices.DeleteFunc(tr.counted, func(o *offer) bool { return o.isDecidedIn(v) })
	offerer := fsm.NewOfferer(v)
	for _, o := range tr.counted {
		offerer.Count(o.id.Kind, o.terms.Owner)
	}
	if tr.Filled != nil {
		// The rebalancer has emptied such a member on purpose, so it would get all displaced identities.
		for kind, name := range tr.Filled {
			if m := v.Roster.Find(name); m != nil {
				offerer.Avoid(kind, m.Incarnation)
			}
		}
	}
	return offerer
}

// isDecidedIn reports whether the offer has ended, or v has its placement. A view is published before
// its offers end. If they counted twice meanwhile, a member that is being filled would seem full.
func (o *offer) isDecidedIn(v *snapshot.View) bool {
	if o.committed == nil {
		return false
	}
	select {
	case <-o.committed:
		return true
	default:
		e, _ := v.Lookup(o.id)
		return e.Owner != 0
	}
}
