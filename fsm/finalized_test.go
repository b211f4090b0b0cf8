package fsm

import (
	"fmt"
	"testing"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// atBothLevels runs f below and at OfferLevel, with the members m1 and m2.
func atBothLevels(t *testing.T, f func(t *testing.T, w *testCluster, finalized bool)) {
	for _, level := range []uint32{LifecycleLevel, OfferLevel} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			w := newTestCluster(t)
			w.do(&RegisterServer{snapshot.Server{Name: "s1", Incarnation: "x", FeatureLevel: level}}, &SetFeatureLevel{level})
			for _, name := range []placement.MemberID{"m1", "m2"} {
				w.do(&Join{placement.Member{ID: name, Address: "h:1", Kinds: []string{"cart"}}})
			}
			f(t, w, level == OfferLevel)
		})
	}
}

// The results below OfferLevel must stay as they are, or a replayed log would diverge.
func TestEvict_OutdatedEpoch(t *testing.T) {
	for _, phase := range []placement.Phase{placement.Tombstone, placement.Absent} {
		atBothLevels(t, func(t *testing.T, w *testCluster, finalized bool) {
			r := w.do(&Place{Identity: cart1, Keep: true})[0]
			e, to := r.Entry, map[placement.MemberID]placement.MemberID{"m1": "m2", "m2": "m1"}[r.Owner.ID]
			w.do(&Confirm{cart1, e.Owner, e.Epoch}, &Move{Identity: cart1, To: to}, &Release{Identity: cart1, Incarnation: e.Owner, Epoch: e.Epoch})
			if phase == placement.Absent {
				w.complete()
			}
			r = w.do(&Evict{Identity: cart1, Epoch: e.Epoch})[0]
			v := w.m.Publish()
			if r.Entry.Phase != phase || (r.Verdict == placement.EpochMismatch) != finalized || (v.KeptCount() == 1) != finalized || (v.MoveCount() == 1) != finalized {
				t.Errorf("%v: got %v on %v, %d kept and %d moves; want both retained: %t", phase, r.Verdict, r.Entry.Phase, v.KeptCount(), v.MoveCount(), finalized)
			}
			w.do(&Evict{Identity: cart1})
			if v := w.m.Publish(); v.KeptCount()+v.MoveCount() != 0 {
				t.Errorf("%v: without an epoch, %d kept and %d moves remain, want none", phase, v.KeptCount(), v.MoveCount())
			}
		})
	}
}

func TestAwaitMembers(t *testing.T) {
	atBothLevels(t, func(t *testing.T, w *testCluster, finalized bool) {
		w.do(&SetKind{Kind: "cart", Settings: placement.KindSettings{MinMembers: 2}})
		w.do(&AwaitMembers{"cart"}, &AwaitMembers{"unknown"})
		if w.m.Publish().AwaitsMembers("cart") || w.m.Publish().AwaitsMembers("unknown") {
			t.Error("a kind waits although it has its minimum")
		}
		w.do(&Expire{w.m.Publish().Roster.Find("m2").Incarnation}, &Place{Identity: cart1}, &AwaitMembers{"cart"})
		if got := recode(t, w.m.Publish()).AwaitsMembers("cart"); got != finalized {
			t.Errorf("below the minimum, the kind waits: %t, want %t", got, finalized)
		}
		w.do(&Join{placement.Member{ID: "m2", Address: "h:1", Kinds: []string{"cart"}}})
		if w.m.Publish().AwaitsMembers("cart") {
			t.Error("the kind still waits after the second member has joined")
		}
	})
}

func TestPlace_Prefer(t *testing.T) {
	a := newApplier(t)
	a.announce("s1", OfferLevel)
	a.one(Command{Body: &SetFeatureLevel{OfferLevel}})
	a.one(Command{Body: &SetKind{Kind: "cart", Settings: placement.KindSettings{Strategy: "prefer-local"}}})
	join := func(name placement.MemberID, kind string, capacity uint32) placement.Incarnation {
		return a.one(Command{Body: &Join{placement.Member{ID: name, Address: "h:1", Kinds: []string{kind}, Capacity: capacity}}}).Incarnation
	}
	near, small, sick, draining := join("near", "cart", 0), join("small", "cart", 1), join("sick", "cart", 0), join("draining", "cart", 0)
	a.all([]Command{{Body: &SetHealth{sick, "cart", placement.Unhealthy}}, {Body: &Drain{Incarnation: draining}}})
	for i, tt := range []struct{ prefer, want placement.Incarnation }{
		{small, small}, {small, near}, {sick, near}, {draining, near}, {join("other", "room", 0), near}, {1, near},
	} {
		c := Command{Request: snapshot.RequestID{byte(i + 1)}, Prefer: tt.prefer}
		c.Body = &Place{Identity: placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}, Near: placement.Near{Member: "near"}}
		if got := a.one(c).Entry.Owner; got != tt.want {
			t.Errorf("case %d: got owner %d, want %d", i, got, tt.want)
		}
		c.Prefer = 0
		if r := a.one(c); !r.Remembered || r.Entry.Owner != tt.want {
			t.Errorf("case %d: a retry without the preference got %+v, want the first result", i, r)
		}
	}
}
