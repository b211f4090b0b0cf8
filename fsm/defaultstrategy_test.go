package fsm

import (
	"bytes"
	"testing"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

func TestDefaultStrategy(t *testing.T) {
	a := newOfferApplier(t, DefaultStrategyLevel-1)
	a.wantVerdict(&SetDefaultStrategy{"balanced"}, placement.LevelNotReached)

	a = newOfferApplier(t, DefaultStrategyLevel)
	set := func(kind string, s placement.KindSettings) { a.one(Command{Body: &SetKind{Kind: kind, Settings: s}}) }
	set("chosen-before", placement.KindSettings{Strategy: "balanced"})
	if got := a.one(Command{Body: &Place{Identity: cart1}}).Entry.Reason; got != placement.ReasonRendezvous {
		t.Errorf("got the reason %v without a default, want rendezvous", got)
	}
	a.wantVerdict(&SetDefaultStrategy{"nonsense"}, placement.UnknownStrategy)
	a.wantVerdict(&SetDefaultStrategy{"balanced"}, placement.Done)
	a.wantVerdict(&SetDefaultStrategy{"balanced"}, placement.Already)
	cart2 := placement.Identity{Kind: "cart", Key: "2"}
	if got := a.one(Command{Body: &Place{Identity: cart2}}).Entry.Reason; got != placement.ReasonEmptierOfTwo {
		t.Errorf("got the reason %v, want that of balanced", got)
	}
	set("hashed", placement.KindSettings{Strategy: "rendezvous"})
	set("other-setting", placement.KindSettings{Attempts: 5})

	var file bytes.Buffer
	if err := a.m.Publish().Encode(&file); err != nil {
		t.Fatal(err)
	}
	decoded, err := snapshot.Decode(&file)
	if err != nil {
		t.Fatal(err)
	}
	restored, err := Restore(decoded, "next", 0, false)
	if err != nil {
		t.Fatal(err)
	}
	for kind, want := range map[string]string{
		"cart": "balanced", "unknown": "balanced", "chosen-before": "balanced", "other-setting": "balanced", "hashed": "rendezvous",
	} {
		if got := restored.KindSettings(kind).Strategy; got != want {
			t.Errorf("kind %s: got %s after a restore, want %s", kind, got, want)
		}
	}
}
