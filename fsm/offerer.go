package fsm

import (
	"slices"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// Offerer chooses the owners of offers as the machine would choose them in one view. It is not safe
// for concurrent use.
type Offerer struct {
	view  *snapshot.View
	plans map[string]*offerPlan // by kind; nil for a kind that gets no offers
	query placement.Query
}

// offerPlan is the plan of a kind that gets offers.
type offerPlan struct {
	plan
	// offered holds each member's offers that the view lacks. It is nil unless the strategy is balanced.
	offered map[placement.Incarnation]uint32
	// fills has the healthy candidates, with their offers. It is nil until a displaced identity needs it.
	fills *placement.FillTable
}

// NewOfferer returns an offerer for v.
func NewOfferer(v *snapshot.View) *Offerer {
	o := &Offerer{view: v, plans: map[string]*offerPlan{}}
	o.query.Load = func(m *placement.Member) uint32 { return v.Owned(m.Incarnation) }
	o.query.KindLoad = o.kindLoad
	return o
}

// Offer returns an offer with the given epoch for c, which must be valid. ok is false unless c is the
// first attempt of a plain Place of an absent identity that needs a confirmation.
//
// Only the balanced strategy sees a member's open offers, through [Offerer.Count]. So ok is also false
// with the least-loaded strategy, or if the kind or the chosen member has a capacity.
func (o *Offerer) Offer(c *Command, epoch placement.Epoch) (offer Offer, ok bool) {
	place, _ := c.Body.(*Place)
	if place == nil || c.Again || o.view.Cluster.FeatureLevel < OfferLevel {
		return Offer{}, false
	}
	if c.Since != 0 && o.view.ForgottenIndex() >= c.Since { // the verdict will be Late
		return Offer{}, false
	}
	p := o.plan(place.Identity.Kind)
	if p == nil {
		return Offer{}, false
	}
	if e, _ := o.view.Lookup(place.Identity); e.Phase != placement.Absent || !isPlain(o.view, place) {
		return Offer{}, false
	}
	choice := placement.Choice{Owner: c.Prefer, Reason: placement.ReasonNextCandidate}
	if c.Prefer == 0 {
		o.query.Identity, o.query.Near, o.query.Epoch = place.Identity, place.Near, epoch
		o.query.Displaced = c.Displaced
		choice = o.choose(p)
	}
	owner := o.view.Incarnation(choice.Owner)
	if owner == nil || owner.Capacity != 0 || owner.Health(place.Identity.Kind) != placement.Healthy ||
		(c.Prefer != 0 && !slices.Contains(p.candidates, owner)) {
		return Offer{}, false
	}
	return Offer{Owner: choice.Owner, Epoch: epoch, Reason: choice.Reason}, true
}

// Count adds an offer that the view lacks to its owner's load. It reports whether the choices for the
// kind depend on that. If so, call it on each later offerer too, until a view has the offer's outcome.
func (o *Offerer) Count(kind string, owner placement.Incarnation) bool {
	p := o.plan(kind)
	if p == nil || p.offered == nil {
		return false
	}
	p.offered[owner]++
	if p.fills != nil {
		p.fills.Add(o.view.Incarnation(owner))
	}
	return true
}

// avoidedLoad is more identities than a member can own.
const avoidedLoad = 1 << 30

// Avoid makes the balanced strategy take a member for the fullest of a kind. Call it at most once for
// each member and kind, before the first offer.
func (o *Offerer) Avoid(kind string, member placement.Incarnation) {
	if p := o.plan(kind); p != nil && p.offered != nil {
		p.offered[member] += avoidedLoad
	}
}

// kindLoad returns a member's placements and offers of the current query's kind.
func (o *Offerer) kindLoad(m *placement.Member) uint32 {
	kind := o.query.Identity.Kind
	return o.view.MemberKindLoad(m.Incarnation, kind) + o.plans[kind].offered[m.Incarnation]
}

// choose returns the strategy's choice for the current query.
func (o *Offerer) choose(p *offerPlan) placement.Choice {
	if _, isBalanced := p.strategy.(placement.Balanced); !isBalanced || !o.query.Displaced {
		return p.choose(&o.query)
	}
	if p.fills == nil {
		loads := o.view.MemberKindLoads(o.query.Identity.Kind)
		for owner, offers := range p.offered { // any order
			loads[owner] += offers
		}
		p.fills = placement.NewFillTable(&o.query, p.healthy, loads)
	}
	return p.fills.Choose(&o.query)
}

func (o *Offerer) plan(kind string) *offerPlan {
	p, ok := o.plans[kind]
	if ok || !o.view.HasKind(kind) {
		return p
	}
	s := o.view.KindSettings(kind)
	if s.Settle != placement.SettleOnPlace && s.MemberCapacity == 0 && s.Strategy != (placement.LeastLoaded{}).Name() {
		p = &offerPlan{plan: plan{strategy: placement.StrategyNamed(s.Strategy), settings: s, candidates: o.view.Eligible(nil, kind)}}
		p.splitByHealth(kind)
		if s.Strategy == (placement.Balanced{}).Name() {
			p.offered = map[placement.Incarnation]uint32{}
		}
	}
	o.plans[kind] = p
	return p
}
