package fsm

import (
	"fmt"
	"testing"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// newOfferApplier returns an applier at the given level, with the members m1 to m3.
func newOfferApplier(t *testing.T, level uint32) *applier {
	a := newApplier(t)
	a.announce("s1", level)
	a.one(Command{Body: &SetFeatureLevel{level}})
	for _, name := range []placement.MemberID{"m1", "m2", "m3"} {
		a.one(Command{Body: &Join{placement.Member{ID: name, Address: "h:1", Kinds: []string{"cart"}}}})
	}
	return a
}

// offer returns the offer for c in the current state.
func (a *applier) offer(c Command) (Offer, bool) {
	return NewOfferer(a.m.Publish()).Offer(&c, placement.MakeEpoch(0, a.index, 100))
}

func TestOffer_Accepted(t *testing.T) {
	for confirmed, phase := range map[bool]placement.Phase{false: placement.Pending, true: placement.Settled} {
		a := newOfferApplier(t, OfferLevel)
		c := Command{Request: snapshot.RequestID{1}, Body: &Place{Identity: cart1}}
		c.Offer, _ = a.offer(c)
		c.Offer.Confirmed = confirmed
		a.one(Command{Body: &SetHealth{c.Offer.Owner, "cart", placement.Unhealthy}}) // it keeps the offer
		want := placement.Entry{Phase: phase, Owner: c.Offer.Owner, Epoch: c.Offer.Epoch, Reason: placement.ReasonRendezvous}
		if r := a.one(c); r.Verdict != placement.Done || r.Entry != want {
			t.Errorf("got %v with %+v, want Done with %+v", r.Verdict, r.Entry, want)
		}
		if got, _ := recode(t, a.m.Publish()).Lookup(cart1); got != want {
			t.Errorf("the snapshot has %+v, want %+v", got, want)
		}
		c.Offer, c.Again, c.Since = Offer{}, true, 1
		if r := a.one(c); !r.Remembered || r.Entry != want {
			t.Errorf("a retry got %+v, want the retained %+v", r, want)
		}
	}
}

// A confirmed offer has the changes of a Place and a Confirm.
func TestOffer_Changes(t *testing.T) {
	a := newOfferApplier(t, OfferLevel)
	a.m.Observed = true
	c := Command{Request: snapshot.RequestID{1}, Body: &Place{Identity: cart1}}
	c.Offer, _ = a.offer(c)
	c.Offer.Confirmed = true
	encoded, err := Encode(c)
	if err != nil {
		t.Fatal(err)
	}
	out, err := a.m.Apply(a.index+1, 1, AppendEntry(nil, Batch{Term: 1}, [][]byte{encoded}))
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, x := range out.Changes {
		got = append(got, fmt.Sprint(x.Cause, " ", x.Identity, " ", x.Before.Phase, ">", x.Entry.Phase, " ", x.Request[0], " ", x.Member.Incarnation == c.Offer.Owner))
	}
	want := fmt.Sprintf("[place %v absent>pending 1 true confirm %v pending>settled 0 true]", cart1, cart1)
	if fmt.Sprint(got) != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

// If something changes between the offer and its commit, the command is an ordinary Place (O3).
func TestOffer_Outdated(t *testing.T) {
	for name, change := range map[string]func(o *Offer, owner placement.MemberID) Body{
		"owner expired":  func(o *Offer, _ placement.MemberID) Body { return &Expire{o.Owner} },
		"owner draining": func(o *Offer, _ placement.MemberID) Body { return &Drain{Incarnation: o.Owner} },
		"owner cordoned": func(o *Offer, _ placement.MemberID) Body { return &Cordon{Incarnation: o.Owner} },
		"owner blocked":  func(_ *Offer, m placement.MemberID) Body { return &Block{Subject: snapshot.Subject{Member: m}} },
		"owner superseded": func(_ *Offer, m placement.MemberID) Body {
			return &Join{placement.Member{ID: m, Address: "h:1", Kinds: []string{"cart"}}}
		},
		"identity blocked": func(*Offer, placement.MemberID) Body { return &Block{Subject: snapshot.Subject{Identity: cart1}} },
		"identity placed":  func(*Offer, placement.MemberID) Body { return &Place{Identity: cart1} },
		"too few members": func(*Offer, placement.MemberID) Body {
			return &SetKind{Kind: "cart", Settings: placement.KindSettings{MinMembers: 4}}
		},
		"future epoch": func(o *Offer, _ placement.MemberID) Body { o.Epoch <<= 4; return &AwaitMembers{"room"} },
		"no reason":    func(o *Offer, _ placement.MemberID) Body { o.Reason = 0; return &AwaitMembers{"room"} },
	} {
		t.Run(name, func(t *testing.T) {
			var results [2]Result
			for i := range results {
				a, c := newOfferApplier(t, OfferLevel), Command{Body: &Place{Identity: cart1}}
				offer, _ := a.offer(c)
				offer.Confirmed = true
				a.one(Command{Body: change(&offer, a.m.Publish().Incarnation(offer.Owner).ID)})
				if i == 0 {
					c.Offer = offer
				}
				results[i] = a.one(c)
			}
			if got, want := results[0], results[1]; got.Verdict != want.Verdict || got.Entry != want.Entry {
				t.Errorf("got %v with %+v, want %v with %+v", got.Verdict, got.Entry, want.Verdict, want.Entry)
			}
		})
	}
}

func TestOfferer_ChoosesAsMachine(t *testing.T) {
	for _, strategy := range []placement.Strategy{placement.Rendezvous{}, placement.PreferLocal{}, placement.ProtoActorGo1{}} {
		a := newOfferApplier(t, OfferLevel)
		a.one(Command{Body: &SetKind{Kind: "cart", Settings: placement.KindSettings{Strategy: strategy.Name()}}})
		roster := a.m.Publish().Roster
		a.one(Command{Body: &SetHealth{roster.Find("m3").Incarnation, "cart", placement.Unhealthy}})
		for i := range 20 {
			c := Command{Body: &Place{Identity: placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}, Near: placement.Near{Member: "m2"}}}
			if i%5 == 0 {
				c.Prefer = roster.Find("m1").Incarnation
			}
			got, _ := a.offer(c)
			if want := a.one(c).Entry; got.Owner != want.Owner || got.Reason != want.Reason {
				t.Errorf("%s, identity %d: got %+v, want %+v", strategy.Name(), i, got, want)
			}
		}
	}
}

func TestOfferer_Declines(t *testing.T) {
	plain := Command{Body: &Place{Identity: cart1}}
	set := func(s placement.KindSettings) func(*applier) {
		return func(a *applier) { a.one(Command{Body: &SetKind{Kind: "cart", Settings: s}}) }
	}
	// placeThen places the identity, and applies the command that next returns for its entry.
	placeThen := func(keep bool, next func(e placement.Entry, other placement.MemberID) Body) func(*applier) {
		return func(a *applier) {
			r := a.one(Command{Body: &Place{Identity: cart1, Keep: keep}})
			other := map[bool]placement.MemberID{false: "m1", true: "m2"}[r.Owner.ID == "m1"]
			a.one(Command{Body: next(r.Entry, other)})
		}
	}
	for name, tt := range map[string]struct {
		prepare func(*applier)
		command Command
	}{
		"retry":         {command: Command{Body: plain.Body, Again: true, Since: 1}},
		"keep":          {command: Command{Body: &Place{Identity: cart1, Keep: true}}},
		"unknown kind":  {command: Command{Body: &Place{Identity: placement.Identity{Kind: "room", Key: "1"}}}},
		"placed":        {func(a *applier) { a.one(plain) }, plain},
		"on-place":      {set(placement.KindSettings{Settle: placement.SettleOnPlace}), plain},
		"least-loaded":  {set(placement.KindSettings{Strategy: "least-loaded"}), plain},
		"kind capacity": {set(placement.KindSettings{MemberCapacity: 9}), plain},
		"member capacity": {func(a *applier) {
			o, _ := a.offer(plain)
			a.one(Command{Body: &Join{placement.Member{ID: a.m.Publish().Incarnation(o.Owner).ID, Address: "h:1", Kinds: []string{"cart"}, Capacity: 9}}})
		}, plain},
		"probe": {func(a *applier) {
			o, _ := a.offer(plain)
			a.one(Command{Body: &SetHealth{o.Owner, "cart", placement.Probing}})
		}, plain},
		"moving": {placeThen(false, func(_ placement.Entry, other placement.MemberID) Body { return &Move{Identity: cart1, To: other} }), plain},
		"kept":   {placeThen(true, func(placement.Entry, placement.MemberID) Body { return &Evict{Identity: cart1, Drain: true} }), plain},
		"crashed": {placeThen(false, func(e placement.Entry, _ placement.MemberID) Body {
			return &Release{cart1, e.Owner, e.Epoch, placement.Failure{Code: placement.FailureCrash}}
		}), plain},
	} {
		a := newOfferApplier(t, OfferLevel)
		if tt.prepare != nil {
			tt.prepare(a)
		}
		if o, ok := a.offer(tt.command); ok {
			t.Errorf("%s: got %+v, want no offer", name, o)
		}
	}
	if o, ok := newOfferApplier(t, LifecycleLevel).offer(plain); ok {
		t.Errorf("below level %d: got %+v, want no offer", OfferLevel, o)
	}
}

// The machine rejects a request whose known index is too old, so its activation would be wasted.
func TestOfferer_LateRequest(t *testing.T) {
	a := newOfferApplier(t, OfferLevel)
	e := snapshot.NewEditor(a.m.Publish())
	for i := range snapshot.ResultsMax + 1 {
		e.Remember(snapshot.Result{Request: snapshot.RequestID{1, byte(i), byte(i >> 8), byte(i >> 16)}, Index: a.index})
	}
	offerer := NewOfferer(e.Publish())
	for since, want := range map[uint64]bool{0: true, a.index: false, a.index + 1: true} {
		c := Command{Request: snapshot.RequestID{2}, Since: since, Body: &Place{Identity: cart1}}
		if _, got := offerer.Offer(&c, placement.MakeEpoch(0, a.index, 100)); got != want {
			t.Errorf("Since is %d and results are discarded up to %d: got offer %t, want %t", since, a.index, got, want)
		}
	}
}
