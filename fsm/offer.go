package fsm

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// Offer is an owner and an epoch that the leader has chosen for an absent identity, and has sent to
// that owner before anything was committed. The leader must follow rules O1, O2 and O4 of docs/internals/leases.md.
//
// A [Place] accepts the offer if it would place the identity, and the owner is still eligible (O3).
// Otherwise it has the effect that it has without an offer. An owner that has become unhealthy keeps its
// offers, as it keeps its pending placements: their success is what makes it healthy again.
type Offer struct {
	Owner placement.Incarnation
	// Epoch is an unused position of an earlier entry.
	Epoch  placement.Epoch
	Reason placement.Reason
	// Confirmed indicates that the owner has confirmed, so the placement is settled immediately.
	Confirmed bool
}

// OfferField is the number of the field that holds [Command.Offer]. It precedes the body.
const OfferField protowire.Number = 5

func (o *Offer) append(b []byte) []byte {
	if *o == (Offer{}) {
		return b
	}
	b = append(protowire.AppendTag(b, OfferField, protowire.BytesType), 0)
	start := len(b)
	b = appendFixed(appendFixed(b, 1, uint64(o.Owner)), 2, uint64(o.Epoch))
	b = appendBool(appendUint(b, 3, uint64(o.Reason)), 4, o.Confirmed)
	b[start-1] = byte(len(b) - start) // at most 23
	return b
}

func decodeOffer(b []byte) (o Offer, err error) {
	for len(b) > 0 {
		f, rest, err := nextField(b)
		if err != nil {
			return o, err
		}
		b = rest
		switch {
		case f.is(1, protowire.Fixed64Type):
			o.Owner = placement.Incarnation(f.value)
		case f.is(2, protowire.Fixed64Type):
			o.Epoch = placement.Epoch(f.value)
		case f.is(3, protowire.VarintType):
			o.Reason = placement.Reason(min(f.value, 255)) // clamped, but still invalid
		case f.is(4, protowire.VarintType):
			o.Confirmed = f.value != 0
		default:
			return o, f.unknown("an Offer")
		}
	}
	return o, nil
}

// placeOffered applies a Place by accepting its offer. ok is false, and nothing has changed, if the
// offer does not hold.
func (m *Machine) placeOffered(c *Place, o *Offer) (r Result, ok bool) {
	v := m.edit.View()
	earlier := o.Epoch != 0 && o.Epoch < placement.MakeEpoch(v.Cluster.Generation, v.Index-v.Cluster.EpochBase, 0)
	if !earlier || !m.atOfferLevel() || o.Reason == placement.ReasonNone || o.Reason >= placement.ReasonMoved || !isPlain(v, c) {
		return r, false
	}
	if owner := m.aliveMember(o.Owner); owner == nil || !m.isEligible(owner, c.Identity) { // O3
		return r, false
	}
	r = m.transition(c.Identity, func(e placement.Entry) (placement.Entry, placement.Verdict) {
		return e.Place(o.Epoch, o.Confirmed, func() placement.Choice { return placement.Choice{Owner: o.Owner, Reason: o.Reason} })
	})
	if r.Verdict != placement.Done {
		return r, false
	}
	if o.Confirmed && m.Observed {
		m.splitConfirmation()
	}
	return r, true
}

// splitConfirmation reports the last change, which settled an absent identity, as the two changes of
// a Place and a Confirm. Observers then need not know about offers.
func (m *Machine) splitConfirmation() {
	placed := &m.out.Changes[len(m.out.Changes)-1]
	settled := placed.Entry
	placed.Entry.Phase = placement.Pending
	m.out.Changes = append(m.out.Changes, Change{
		Type: PlacementChanged, Cause: CauseConfirm, Position: m.position,
		Identity: placed.Identity, Before: placed.Entry, Entry: settled, Member: placed.Member,
	})
}

// isPlain reports whether c only asks for an owner, and nothing but the kind's strategy decides about
// that.
func isPlain(v *snapshot.View, c *Place) bool {
	if c.Keep || c.IfKept || c.Moving != "" {
		return false
	}
	_, kept := v.Kept(c.Identity)
	_, moving := v.Move(c.Identity)
	_, crashed := v.Crash(c.Identity)
	_, blocked := v.Block(snapshot.Subject{Identity: c.Identity})
	return !kept && !moving && !crashed && !blocked && !v.AwaitsMembers(c.Identity.Kind)
}

// Offerer chooses the owners of offers as the machine would choose them in one view. It is not safe
// for concurrent use.
type Offerer struct {
	view  *snapshot.View
	plans map[string]*plan // by kind; nil for a kind that gets no offers
	query placement.Query
}

// NewOfferer returns an offerer for v.
func NewOfferer(v *snapshot.View) *Offerer {
	o := &Offerer{view: v, plans: map[string]*plan{}}
	o.query.Load = func(m *placement.Member) uint32 { return v.Owned(m.Incarnation) }
	return o
}

// Offer returns an offer with the given epoch for c, which must be valid. ok is false unless c is the
// first attempt of a plain Place of an absent identity that needs a confirmation.
//
// No member's load includes its open offers. So ok is also false if the choice depends on loads: with
// the least-loaded strategy, or if the kind or the chosen member has a capacity.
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
		choice = p.choose(&o.query)
	}
	owner := o.view.Incarnation(choice.Owner)
	if owner == nil || owner.Capacity != 0 || owner.Health(place.Identity.Kind) != placement.Healthy ||
		c.Prefer != 0 && !slices.Contains(p.candidates, owner) {
		return Offer{}, false
	}
	return Offer{Owner: choice.Owner, Epoch: epoch, Reason: choice.Reason}, true
}

func (o *Offerer) plan(kind string) *plan {
	p, ok := o.plans[kind]
	if ok || !o.view.HasKind(kind) {
		return p
	}
	s := o.view.KindSettings(kind)
	if s.Settle != placement.SettleOnPlace && s.MemberCapacity == 0 && s.Strategy != (placement.LeastLoaded{}).Name() {
		p = &plan{strategy: placement.StrategyNamed(s.Strategy), settings: s, candidates: o.view.Eligible(nil, kind)}
		p.splitByHealth(kind)
	}
	o.plans[kind] = p
	return p
}
