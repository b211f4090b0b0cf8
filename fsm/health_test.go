package fsm

import (
	"bytes"
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/placement"
)

// healthApplier returns a cluster at LifecycleLevel with two members. The first has room for capacity
// placements.
func healthApplier(t *testing.T, capacity uint32) (a *applier, well, sick placement.Incarnation) {
	a = newApplier(t)
	join := func(name placement.MemberID, capacity uint32) placement.Incarnation {
		return a.one(Command{Body: &Join{placement.Member{ID: name, Address: string(name) + ":1", Kinds: []string{"cart", "room"}, Capacity: capacity}}}).Incarnation
	}
	well, sick = join("well", capacity), join("sick", 0)
	a.as("", 0, &SetHealth{sick, "cart", placement.Unhealthy}, placement.LevelNotReached)
	a.announce("s1", LifecycleLevel)
	a.as("", 0, &SetFeatureLevel{LifecycleLevel}, placement.Done)
	a.as("", 0, &SetHealth{sick, "cart", placement.Unhealthy}, placement.Done)
	return a, well, sick
}

// placeMany places 40 new identities in one entry, and returns how many each member got.
func (a *applier) placeMany(kind string) map[placement.Incarnation]int {
	var commands []Command
	for i := range 40 {
		commands = append(commands, Command{Body: &Place{Identity: placement.Identity{Kind: kind, Key: fmt.Sprint(i, "-", a.index)}}})
	}
	owned := map[placement.Incarnation]int{}
	for _, r := range a.all(commands) {
		owned[r.Entry.Owner]++
	}
	return owned
}

func TestSetHealth_SkipsAndProbes(t *testing.T) {
	a, _, sick := healthApplier(t, 0)
	if n := a.placeMany("room")[sick]; n == 0 {
		t.Error("the member got no room, want it skipped only for carts")
	}
	if n := a.placeMany("cart")[sick]; n != 0 {
		t.Errorf("the unhealthy member got %d carts, want 0", n)
	}
	a.as("", 0, &SetHealth{sick, "cart", placement.Probing}, placement.Done)
	a.m = New(recode(t, a.m.Publish()))
	if n := a.placeMany("cart")[sick]; n != 1 {
		t.Errorf("the probed member got %d carts, want 1", n)
	}
	a.as("", 0, &SetHealth{sick, "cart", placement.Unhealthy}, placement.Already)
	a.as("", 0, &SetHealth{sick, "cart", placement.Healthy}, placement.Done)
	if n := a.placeMany("cart")[sick]; n < 2 {
		t.Errorf("the healthy member got %d carts, want at least 2", n)
	}
	a.as("", 0, &SetHealth{sick, "file", placement.Unhealthy}, placement.NotEligible)
	a.as("", 0, &SetHealth{sick + 1, "cart", placement.Unhealthy}, placement.MemberGone)
}

func TestSetHealth_LastResort(t *testing.T) {
	a, well, sick := healthApplier(t, 10)
	first := a.one(Command{Body: &Place{Identity: cart1}}).Entry
	second := a.one(Command{Body: &Fail{Identity: cart1, Epoch: first.Epoch}}).Entry
	third := a.one(Command{Body: &Fail{Identity: cart1, Epoch: second.Epoch}}).Entry
	if first.Owner != well || second.Owner != sick || third.Phase != placement.Absent {
		t.Errorf("got candidates %+v, %+v, %+v; want the healthy member, the unhealthy one, then none", first, second, third)
	}
	if owned := a.placeMany("cart"); owned[well] != 10 || owned[sick] != 30 {
		t.Errorf("with the healthy member full: got %v, want 10 on it and 30 on the unhealthy one", owned)
	}
	a.as("", 0, &SetHealth{well, "cart", placement.Unhealthy}, placement.Done)
	if owned := a.placeMany("cart"); owned[sick] != 40 {
		t.Errorf("with no healthy member: got %v, want 40 on the unhealthy one", owned)
	}
}

func TestSetHealth_NoRebalanceTarget(t *testing.T) {
	a, _, sick := healthApplier(t, 0)
	a.as("", 0, &SetKind{Kind: "cart", Settings: placement.KindSettings{Settle: placement.SettleOnPlace}}, placement.Done)
	a.placeMany("cart")
	for _, h := range []placement.Health{placement.Probing, placement.Healthy} {
		a.as("", 0, &SetHealth{sick, "cart", h}, placement.Done)
		plan, err := Rebalance(a.m.Publish(), Rebalancing{Most: 100})
		if err != nil || (len(plan.Moves) > 0) != (h == placement.Healthy) {
			t.Errorf("health %d: got %+v, %v; want moves only if healthy", h, plan, err)
		}
	}
}

func TestSetHealth_Stored(t *testing.T) {
	a, _, sick := healthApplier(t, 0)
	v := a.m.Publish()
	if got := recode(t, v); got.Digest() != v.Digest() || got.Incarnation(sick).Health("cart") != placement.Unhealthy {
		t.Errorf("after decoding: got %+v, want it unhealthy and the same digest", got.Incarnation(sick))
	}
	a.as("", 0, &Expire{sick}, placement.Done)
	if got := recode(t, a.m.Publish()).Incarnation(sick); len(got.Unhealthy) > 0 {
		t.Errorf("after its end: got %+v, want no health marks", got)
	}
}

func TestSetHealth_Codec(t *testing.T) {
	c := Command{Body: &SetHealth{7, "cart", placement.Probing}}
	got, err := Encode(c)
	want, _ := proto.Marshal(message(c))
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("encoded as %x, %v; want %x", got, err, want)
	}
	for _, bad := range []*SetHealth{{0, "cart", 1}, {7, "a/b", 1}, {7, "cart", 3}} {
		if _, err := Encode(Command{Body: bad}); err == nil {
			t.Errorf("Encode accepted %+v, want an error", bad)
		}
	}
}
