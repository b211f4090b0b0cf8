package fsm

import (
	"fmt"
	"testing"

	"github.com/berth/berth/placement"
)

var balanceCarts = Command{Body: &SetKind{Kind: "cart", Settings: placement.KindSettings{Strategy: "balanced"}}}

// Below its level, a replica must decide as one that does not have the strategy.
func TestBalanced_NeedsLevel(t *testing.T) {
	a := newOfferApplier(t, BalanceLevel-1)
	if got := a.one(balanceCarts).Verdict; got != placement.UnknownStrategy {
		t.Errorf("got %v, want %v", got, placement.UnknownStrategy)
	}
	c := Command{Body: &Place{Identity: cart1}}
	c.Offer, _ = a.offer(c)
	c.Offer.Reason = placement.ReasonEmptiest
	if got := a.one(c).Entry.Reason; got != placement.ReasonRendezvous {
		t.Errorf("got the reason %v, want the offer ignored", got)
	}
}

// An offerer that counts its offers chooses in one old view as the machine does in the current state.
// Neither chooses an excluded member, although those are the emptiest.
func TestBalanced_OffersMatchMachine(t *testing.T) {
	a := newOfferApplier(t, BalanceLevel)
	zone := placement.Label{Name: "zone", Value: "a"} // which m1 to m3 lack
	join := func(name placement.MemberID, weight uint32) placement.Incarnation {
		m := placement.Member{ID: name, Address: "h:1", Kinds: []string{"cart"}, Weight: weight, Labels: []placement.Label{zone}}
		return a.one(Command{Body: &Join{m}}).Incarnation
	}
	eligible := map[placement.Incarnation]bool{join("a", 1): true, join("b", 2): true, join("c", 2): true}
	a.one(balanceCarts)
	a.one(Command{Body: &SetKind{Kind: "cart", Settings: placement.KindSettings{Require: [placement.RequireMax]placement.Label{zone}}}})
	a.one(Command{Body: &SetHealth{join("unhealthy", 9), "cart", placement.Unhealthy}})
	a.one(Command{Body: &Cordon{Incarnation: join("cordoned", 9)}})
	a.one(Command{Body: &Drain{Incarnation: join("draining", 9)}})

	offerer := NewOfferer(a.m.Publish())
	for i := range 200 {
		c := Command{Body: &Place{Identity: placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}}, Displaced: i%7 > 3}
		offer, _ := offerer.Offer(&c, 1)
		offerer.Count("cart", offer.Owner)
		if e := a.one(c).Entry; e.Owner != offer.Owner || e.Reason != offer.Reason || !eligible[e.Owner] {
			t.Fatalf("identity %d: got %+v and the offer %+v, want the same eligible owner", i, e, offer)
		}
	}
}
