package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// If the block list is too long, a crash adds no block and is reported only as a failure. Once
// there is space, the next crash adds a block whose backoff reflects the full count.
func TestCrash_FullBlockList(t *testing.T) {
	e := snapshot.NewEditor(snapshot.Empty())
	for i := range crashBlocksMax {
		if err := e.PutBlock(snapshot.Block{Subject: snapshot.Subject{Identity: placement.Identity{Kind: "room", Key: fmt.Sprint(i)}}}); err != nil {
			t.Fatal(err)
		}
	}
	m := New(e.Publish())
	m.Observed = true
	index := uint64(1)
	if _, err := m.Apply(index, 1, EncodeStart(Start{ClusterID: "C"})); err != nil {
		t.Fatal(err)
	}
	do := func(body Body) *Output {
		t.Helper()
		b, err := Encode(Command{Body: body})
		if err != nil {
			t.Fatal(err)
		}
		index++
		out, err := m.Apply(index, 1, AppendEntry(nil, Batch{Term: 1, Time: 1000}, [][]byte{b}))
		if err != nil || !out.Results[0].Verdict.OK() {
			t.Fatalf("%T: Apply = %v, %v; want success", body, out, err)
		}
		return out
	}
	do(&Join{placement.Member{ID: "m", Address: "h:1", Kinds: []string{"cart"}}})
	cart := placement.Identity{Kind: "cart", Key: "1"}
	boom := placement.Failure{Code: placement.FailureActivation, Text: "boom"}
	crash := func() (placed placement.Entry, changes []Change) {
		placed = do(&Place{Identity: cart}).Results[0].Entry
		return placed, do(&Fail{cart, placed.Epoch, boom}).Changes
	}
	types := func(changes []Change) (list []ChangeType) {
		for _, c := range changes {
			list = append(list, c.Type)
		}
		return list
	}
	for n := range 4 {
		if _, changes := crash(); !slices.Equal(types(changes), []ChangeType{PlacementChanged}) {
			t.Errorf("crash %d: got changes %v, want only PlacementChanged", n+1, types(changes))
		}
	}
	// Operators can still add blocks, for example for the member that causes the crashes.
	other := snapshot.Subject{Member: "other"}
	do(&Block{Subject: other})
	do(&Unblock{other})
	do(&Unblock{snapshot.Subject{Identity: placement.Identity{Kind: "room", Key: "7"}}})
	placed, changes := crash()
	if !slices.Equal(types(changes), []ChangeType{PlacementChanged, BlockAdded, RetryThrottled}) {
		t.Fatalf("crash 5: got changes %v, want PlacementChanged, BlockAdded and RetryThrottled", types(changes))
	}
	b, c := changes[1], changes[2]
	if b.Block.Crashes != 5 || b.Block.By != BlockedByCrashes || b.Block.Identity != cart || b.Block.Placements != 0 || b.Cause != CauseFail {
		t.Errorf("got block %+v with cause %v, want one of cart/1 after 5 crashes, caused by Fail", b.Block, b.Cause)
	}
	if c.Identity != cart || c.Before != placed || c.Former == nil || c.Former.ID != "m" || *c.Failed != boom || c.Cause != CauseFail ||
		c.Block.Crashes != 5 || c.Block.Until != 1000+placement.CrashBackoffMs(5) {
		t.Errorf("got RetryThrottled %+v with block %+v, want the crashed placement and the backoff of crash 5", c, c.Block)
	}
	if listed, ok := m.Publish().Block(snapshot.Subject{Identity: cart}); !ok || listed != c.Block.Block {
		t.Errorf("the block list has %+v, want the reported %+v", listed, c.Block.Block)
	}
}

func TestCrash_ByLevel(t *testing.T) {
	for _, tt := range []struct {
		level     uint32
		members   int
		backoffMs uint64
		afterWork placement.Verdict
	}{{LifecycleLevel, 1, 16_000, placement.Invalid}, {OfferLevel, 3, placement.ShortBlockMs, placement.Done}} {
		a, cart := newApplier(t), placement.Identity{Kind: "cart", Key: "1"}
		for _, name := range []placement.MemberID{"a", "b", "c"} {
			a.one(Command{Body: &Join{placement.Member{ID: name, Address: string(name) + ":1", Kinds: []string{"cart"}}}})
		}
		a.as("", 0, &Place{Identity: placement.Identity{Kind: "cart", Key: "0"}}, placement.Done) // caches the kind's plan
		a.announce("s1", tt.level)
		a.as("", 0, &SetFeatureLevel{tt.level}, placement.Done)
		owners := map[placement.Incarnation]bool{}
		crash := func(code placement.FailureCode, want placement.Verdict) snapshot.Crash {
			a.m.edit.DropBlock(snapshot.Subject{Identity: cart})
			e := a.as("", 0, &Place{Identity: cart}, placement.Done).Entry
			owners[e.Owner] = true
			a.as("", 0, &Release{cart, e.Owner, e.Epoch, placement.Failure{Code: code}}, want)
			c, _ := a.m.Publish().Crash(cart)
			return c
		}
		for range 7 {
			crash(placement.FailureCrash, placement.Done)
		}
		v := recode(t, a.m.Publish())
		if b, _ := v.Block(snapshot.Subject{Identity: cart}); len(owners) != tt.members || b.Until-b.Since != tt.backoffMs || v.Digest() != a.m.Publish().Digest() {
			t.Errorf("got %d members and block %+v, want %+v", len(owners), b, tt)
		}
		if c := crash(placement.FailureCrashAfterWork, tt.afterWork); (c.Count == 1) != (tt.afterWork == placement.Done) {
			t.Errorf("%+v: after useful work got %+v, want the count reset only at the finalized level", tt, c)
		}
	}
}

func TestCrash_CleanStopAndOperatorBlock(t *testing.T) {
	a, cart := newLifecycleApplier(t), placement.Identity{Kind: "cart", Key: "1"}
	a.announce("s1", OfferLevel)
	a.as("", 0, &SetFeatureLevel{OfferLevel}, placement.Done)
	a.as("", 0, &Fail{cart, a.one(Command{Body: &Place{Identity: cart}}).Entry.Epoch, placement.Failure{Code: placement.FailureTimeout}}, placement.Done)
	e := a.one(Command{Body: &Place{Identity: cart}}).Entry
	a.as("", 0, &Confirm{cart, e.Owner, e.Epoch}, placement.Done)
	a.as("", 0, &Release{cart, e.Owner, e.Epoch, placement.Failure{}}, placement.Done)
	if n := a.m.Publish().CrashCount(); n != 0 {
		t.Errorf("got %d crash counts after a clean stop, want 0", n)
	}
	a.as("", 0, &Block{Subject: snapshot.Subject{Identity: cart}, By: "ann"}, placement.Done)
	a.as("", 0, &Block{Subject: snapshot.Subject{Identity: cart}, By: BlockedByCrashes, Lasts: 1}, placement.Already)
}
