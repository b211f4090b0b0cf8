package api

import (
	"cmp"
	"slices"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/consensus/events"
	"github.com/berth/berth/snapshot"
)

// candidatesMax is how many members an explanation lists.
const candidatesMax = 64

// explain returns why and when an identity got its current placement.
func (s *Server) explain(v *snapshot.View, id placement.Identity) *apiv1.Explanation {
	e, owner := v.Lookup(id)
	q, settings := apimsg.QueryOf(v, id, e.Epoch)
	x := &apiv1.Explanation{Now: apimsg.Timestamp(v.Time), Barrier: v.Barrier, RemovedIndex: e.Removed, Strategy: settings.Strategy}
	if g := s.Backend.Group(); g != nil && e.Phase == placement.Tombstone {
		x.Hold = holdMessage(g, v)
	}
	if owner != nil {
		x.OwnerState = owner.State.String()
		s.explainTimes(v, id, &e, x)
	}
	if b, ok := v.Block(snapshot.Subject{Identity: id}); ok {
		x.Blocked = cmp.Or(b.Reason, "-")
	}
	if m, ok := v.Move(id); ok {
		x.MovingTo = string(m.To)
	}
	if k, ok := v.Kept(id); ok {
		x.Kept = newKeptDescriber(v).message(&k)
	}
	if a, ok := v.Alarm(id); ok {
		x.Alarm = s.alarmMessage(id, a.Due, s.Backend.Driver(), newKeptDescriber(v))
	}
	if c, ok := v.Crash(id); ok {
		x.Crashes, x.LastCrash, x.LastCrashMember = c.Count, apimsg.Timestamp(c.Last), string(c.Member)
	}
	if d := s.Backend.Driver(); d != nil && owner == nil {
		x.Displaced = d.Displaced.Has(id)
		q.Displaced = x.Displaced
	}
	var members []*placement.Member
	for m := range v.Members() {
		members = append(members, m)
	}
	slices.SortFunc(members, compareMembers)
	// Rank all members as the kind's strategy would for a placement under this epoch.
	candidates := placement.Explain(placement.StrategyNamed(settings.Strategy), q, settings, members)
	x.Members = uint32(len(candidates))
	for _, c := range candidates[:min(len(candidates), candidatesMax)] {
		x.Candidates = append(x.Candidates, &apiv1.Explanation_Candidate{
			Member:      string(c.Member.ID),
			Incarnation: uint64(c.Member.Incarnation),
			Excluded:    apimsg.ExcludedText(q, settings, c.Member, c.Excluded),
			Rank:        uint32(c.Rank),
			Load:        c.Load,
			Weight:      c.Member.Weight,
			Score:       c.Score,
			Distance:    uint32(c.Distance),
		})
	}
	return x
}

// explainTimes adds to x when the owner was chosen and when it confirmed.
func (s *Server) explainTimes(v *snapshot.View, id placement.Identity, e *placement.Entry, x *apiv1.Explanation) {
	index, ok := v.Cluster.IndexOf(e.Epoch)
	if !ok {
		return
	}
	from, to := v.When(index)
	if v.Cluster.FeatureLevel >= fsm.OfferLevel {
		_, to = v.When(min(index+1, v.Index)) // an offer is made between the entry of its epoch and the next
	}
	x.PlacedIndex, x.PlacedFrom, x.PlacedTo = index, apimsg.Timestamp(from), apimsg.Timestamp(to)
	g := s.Backend.Group()
	if g == nil {
		return
	}
	for _, event := range g.Events().History(id, apimsg.PageDefault, v.Index).Events {
		switch {
		case event.Epoch != e.Epoch:
		case event.Type == events.Placed:
			x.PlacedIndex = event.Index // an offer's epoch is from an earlier entry
			x.PlacedFrom, x.PlacedTo = apimsg.Timestamp(event.Time), apimsg.Timestamp(event.Time)
		case event.Type == events.Settled:
			x.SettledIndex, x.Settled = event.Index, apimsg.Timestamp(event.Time)
		}
	}
}
