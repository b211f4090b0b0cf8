package fsm

import (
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
	if !earlier || !m.atOfferLevel() || !isOfferReason(v, o.Reason) || !isPlain(v, c) {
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

// isOfferReason reports whether an offer may have the reason at v's feature level.
func isOfferReason(v *snapshot.View, r placement.Reason) bool {
	if r == placement.ReasonEmptierOfTwo || r == placement.ReasonEmptiest {
		return v.Cluster.FeatureLevel >= BalanceLevel
	}
	return r != placement.ReasonNone && r < placement.ReasonMoved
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
	if c.Keep || c.IfKept || c.Moving != "" || c.On != 0 {
		return false
	}
	_, kept := v.Kept(c.Identity)
	_, moving := v.Move(c.Identity)
	_, crashed := v.Crash(c.Identity)
	_, blocked := v.Block(snapshot.Subject{Identity: c.Identity})
	return !kept && !moving && !crashed && !blocked && !v.AwaitsMembers(c.Identity.Kind)
}
