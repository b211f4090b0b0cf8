package fsm

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// cordonApplier returns a cluster in which the member "old" owns cart1 and is cordoned.
func cordonApplier(t *testing.T) (a *applier, old, fresh placement.Incarnation) {
	a = newApplier(t)
	join := func(name placement.MemberID) placement.Incarnation {
		return a.one(Command{Body: &Join{placement.Member{ID: name, Address: "h:1", Kinds: []string{"cart"}}}}).Incarnation
	}
	old = join("old")
	a.as("", 0, &Confirm{cart1, old, a.one(Command{Body: &Place{Identity: cart1}}).Entry.Epoch}, placement.Done)
	fresh = join("fresh")
	a.announce("s1", OfferLevel)
	a.as("", 0, &SetFeatureLevel{LifecycleLevel}, placement.Done)
	a.as("", 0, &Cordon{Incarnation: old}, placement.LevelNotReached)
	a.as("", 0, &SetFeatureLevel{OfferLevel}, placement.Done)
	a.as("", 0, &SetKind{Kind: "cart", Settings: placement.KindSettings{MinMembers: 2}}, placement.Done)
	a.as("", 0, &Cordon{Incarnation: old}, placement.Done)
	return a, old, fresh
}

func TestCordon(t *testing.T) {
	a, old, fresh := cordonApplier(t)
	a.as("", 0, &Cordon{Incarnation: old}, placement.Already)
	a.as("", 0, &Cordon{Incarnation: fresh + 1}, placement.MemberGone)
	a.as("", 0, &Drain{Incarnation: old}, placement.Done)
	a.as("", 0, &Drain{Incarnation: old, Off: true}, placement.Done)
	if got := a.placeMany("cart"); got[fresh] != 40 {
		t.Errorf("below the minimum, and after an undrain: got owners %v, want all 40 on %d", got, fresh)
	}
	if e, _ := a.m.Publish().Lookup(cart1); e.Owner != old || e.Phase != placement.Settled || e.Draining {
		t.Errorf("got %+v, want it settled on %d", e, old)
	}

	a.as("", 0, &Cordon{Incarnation: fresh}, placement.Done)
	a.as("", 0, &Move{Identity: cart1, To: "fresh"}, placement.NotEligible)
	if got := a.placeMany("cart"); got[0] != 40 {
		t.Errorf("with all members cordoned: got owners %v, want none", got)
	}
	a.as("", 0, &Cordon{Incarnation: fresh, Off: true}, placement.Done)
	a.as("", 0, &Move{Identity: cart1, To: "fresh"}, placement.Done)

	again := a.one(Command{Body: &Join{placement.Member{ID: "old", Address: "h:1", Kinds: []string{"cart"}, Cordoned: true}}}).Incarnation
	if got := a.placeMany("cart"); got[again] == 0 {
		t.Errorf("got owners %v, want some on the new incarnation %d", got, again)
	}
}

func TestCordon_Stored(t *testing.T) {
	a, old, _ := cordonApplier(t)
	v := a.m.Publish()
	if got := recode(t, v); got.Digest() != v.Digest() || !got.Incarnation(old).Cordoned {
		t.Errorf("read back: got %+v, want it cordoned", got.Incarnation(old))
	}
	e, uncordoned := snapshot.NewEditor(v), *v.Incarnation(old)
	uncordoned.Cordoned = false
	e.SetMember(&uncordoned)
	if e.Publish().Digest() == v.Digest() {
		t.Error("the digest ignores the cordon")
	}
	a.as("", 0, &Expire{old}, placement.Done)
	if got := recode(t, a.m.Publish()).Incarnation(old); got.Cordoned {
		t.Errorf("after its end: got %+v, want no cordon", got)
	}
}

func TestCordon_Codec(t *testing.T) {
	for _, c := range []Command{{Body: &Cordon{7, false}}, {Body: &Cordon{7, true}}} {
		got, err := Encode(c)
		want, _ := proto.Marshal(message(c))
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("%+v: got %x, %v; want %x", c.Body, got, err, want)
		}
	}
	if _, err := Encode(Command{Body: &Cordon{}}); err == nil {
		t.Error("a cordon without an incarnation was accepted")
	}
}

// cordonLog returns a random log at the newest level, with cordons at the indexes that it skips.
func cordonLog(t *testing.T, seed uint64) (log []logged) {
	rng, m := rand.New(rand.NewPCG(seed, 2)), New(snapshot.Empty())
	add := func(entry logged) {
		if _, err := m.Apply(entry.index, entry.term, entry.data); err != nil {
			t.Fatal(err)
		}
		log = append(log, entry)
	}
	for _, entry := range randomLog(t, seed, 1000) {
		if v := m.Publish(); v.Index > 0 && v.Index+1 < entry.index {
			bodies := []Body{&RegisterServer{snapshot.Server{Name: "first", Incarnation: "x", FeatureLevel: FeatureLevel}}, &SetFeatureLevel{FeatureLevel}}
			for s := range v.Servers() {
				s.FeatureLevel = FeatureLevel
				bodies = slices.Insert(bodies, 0, Body(&RegisterServer{s}))
			}
			if v.Cluster.FeatureLevel == FeatureLevel {
				bodies = nil
			}
			if members := aliveMembers(v); len(members) > 0 {
				bodies = append(bodies, &Cordon{members[rng.IntN(len(members))].Incarnation, rng.IntN(3) > 0})
			}
			var commands [][]byte
			for _, body := range bodies {
				b, err := Encode(Command{Body: body})
				if err != nil {
					t.Fatal(err)
				}
				commands = append(commands, b)
			}
			add(logged{v.Index + 1, v.Term, AppendEntry(nil, Batch{Term: v.Term}, commands)})
		}
		add(entry)
	}
	return log
}

// In random logs, no command chooses a cordoned incarnation, a cordon changes no placement, and only
// an uncordon or the incarnation's end clears the flag. A replica that restarts from snapshots agrees.
func TestCordon_Properties(t *testing.T) {
	placedMeanwhile := 0
	for seed := range uint64(longtest.Rounds(20, 2)) {
		m, replica := New(snapshot.Empty()), New(snapshot.Empty())
		m.Observed = true
		cordoned := map[placement.Incarnation]bool{}
		for i, entry := range cordonLog(t, seed) {
			out, err := m.Apply(entry.index, entry.term, entry.data)
			if _, replicaErr := replica.Apply(entry.index, entry.term, entry.data); err != nil || replicaErr != nil {
				t.Fatalf("Apply = %v, and %v on the replica; want nil", err, replicaErr)
			}
			if i%200 == 199 {
				replica = New(recode(t, replica.Publish()))
				if replica.Publish().Digest() != m.Publish().Digest() {
					t.Fatalf("seed %d, index %d: the replica has diverged", seed, entry.index)
				}
			}
			for _, c := range out.Changes {
				switch {
				case c.Cause == CauseCordon && c.Type != MemberChanged:
					t.Fatalf("seed %d, index %d: a cordon caused %+v", seed, entry.index, c)
				case c.Cause == CauseCordon && c.Member.Cordoned:
					cordoned[c.Member.Incarnation] = true
				case c.Cause == CauseCordon || c.Type == MemberEnded:
					delete(cordoned, c.Member.Incarnation)
				case c.Type == PlacementChanged && c.Entry.Owner != 0 && c.Entry.Epoch != c.Before.Epoch:
					placedMeanwhile += min(1, len(cordoned))
					if cordoned[c.Entry.Owner] {
						t.Fatalf("seed %d, index %d: %v was placed on a cordoned member", seed, entry.index, c.Identity)
					}
				}
			}
			for member := range m.edit.View().Members() {
				if want := cordoned[member.Incarnation]; member.Cordoned != want {
					t.Fatalf("seed %d, index %d: got %+v, want Cordoned %t", seed, entry.index, member, want)
				}
			}
		}
	}
	if placedMeanwhile < 20 {
		t.Errorf("got %d placements while a member was cordoned, want at least 20", placedMeanwhile)
	}
}
