package fsm

import (
	"fmt"
	"testing"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// pinApplier returns a cluster of m1 to m3 and "own", which belongs to ann and has room for one identity.
func pinApplier(t *testing.T, level uint32) (a *applier, own placement.Incarnation) {
	a = newOfferApplier(t, level)
	member := placement.Member{ID: "own", Address: "h:1", Kinds: []string{"cart"}, Capacity: 1}
	return a, a.one(Command{Caller: "ann", Body: &Join{member}}).Incarnation
}

func TestPin_IgnoresWhatChoosesAnOwner(t *testing.T) {
	a, own := pinApplier(t, PinLevel)
	a.as("", 0, &Cordon{Incarnation: own}, placement.Done)
	a.as("", 0, &SetHealth{own, "cart", placement.Unhealthy}, placement.Done)
	a.as("", 0, &SetKind{Kind: "cart", Settings: placement.KindSettings{MemberCapacity: 1, MinMembers: 9}}, placement.Done)
	for i := range 5 {
		id := placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}
		e := a.one(Command{Caller: "ann", Body: &Place{Identity: id, On: own}}).Entry
		if e.Phase != placement.Pending || e.Owner != own || e.Reason != placement.ReasonPinned {
			t.Errorf("%v: got %+v, want it pending and pinned on %d", id, e, own)
		}
		if got, _ := recode(t, a.m.Publish()).Lookup(id); got != e {
			t.Errorf("%v: the snapshot has %+v, want %+v", id, got, e)
		}
	}
}

func TestPin_Rejected(t *testing.T) {
	zone := [placement.RequireMax]placement.Label{{Name: "zone", Value: "a"}}
	for want, causes := range map[placement.Verdict]func(placement.Incarnation) []Body{
		placement.Already:    func(placement.Incarnation) []Body { return []Body{&Place{Identity: cart1}} },
		placement.Blocked:    func(placement.Incarnation) []Body { return []Body{&Block{Subject: snapshot.Subject{Identity: cart1}}} },
		placement.MemberGone: func(own placement.Incarnation) []Body { return []Body{&Expire{own}} },
		placement.NotEligible: func(own placement.Incarnation) []Body {
			return []Body{
				&Drain{Incarnation: own},
				&Block{Subject: snapshot.Subject{Member: "own"}},
				&SetKind{Kind: "cart", Settings: placement.KindSettings{Require: zone}},
			}
		},
	} {
		for i := range causes(0) {
			a, own := pinApplier(t, PinLevel)
			a.as("", 0, causes(own)[i], placement.Done)
			before, _ := a.m.Publish().Lookup(cart1)
			a.as("ann", 0, &Place{Identity: cart1, On: own}, want)
			if after, _ := a.m.Publish().Lookup(cart1); after != before {
				t.Errorf("%v: got %+v, want the unchanged %+v", want, after, before)
			}
		}
	}
	a, own := pinApplier(t, PinLevel)
	a.as("ann", 0, &Place{Identity: placement.Identity{Kind: "room", Key: "1"}, On: own}, placement.NotEligible)
	a, own = pinApplier(t, PinLevel-1)
	a.as("ann", 0, &Place{Identity: cart1, On: own}, placement.LevelNotReached)
}

func TestPin_OnlyOwnCaller(t *testing.T) {
	a, own := pinApplier(t, PinLevel)
	a.as("bob", 0, &Place{Identity: cart1, On: own}, placement.Denied)
	a.as("ann", 0, &Place{Identity: cart1, On: own}, placement.Done)
}

func TestPin_NoOtherCandidate(t *testing.T) {
	for _, code := range []placement.FailureCode{placement.FailureActivation, placement.FailureRefused} {
		a, own := pinApplier(t, PinLevel)
		a.as("", 0, &Cordon{Incarnation: own}, placement.Done)
		c := Command{Body: &Place{Identity: cart1, On: own}}
		if offer, ok := a.offer(c); ok {
			t.Errorf("got the offer %+v, want none", offer)
		}
		fail := &Fail{Identity: cart1, Epoch: a.one(c).Entry.Epoch, Failure: placement.Failure{Code: code}}
		if r := a.one(Command{Body: fail}); r.Verdict != placement.Done || r.Entry.Phase != placement.Absent {
			t.Errorf("%v: got %v with %+v, want the identity absent", code, r.Verdict, r.Entry)
		}
	}
}

func TestPin_NotRebalanced(t *testing.T) {
	a, own := pinApplier(t, PinLevel)
	for i := range 40 {
		id := placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}
		e := a.one(Command{Body: &Place{Identity: id, On: own}}).Entry
		a.as("", 0, &Confirm{id, own, e.Epoch}, placement.Done)
	}
	plan, err := Rebalance(a.m.Publish(), Rebalancing{Kind: "cart", Most: 100})
	if err != nil || len(plan.Moves) > 0 {
		t.Errorf("got %+v and %v, want no move", plan, err)
	}
}
