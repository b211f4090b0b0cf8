package fsm

import (
	"errors"
	"fmt"
	"testing"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// later is the feature level of a future version.
const later = FeatureLevel + 1

func (a *applier) announce(name string, level uint32) {
	a.t.Helper()
	a.one(Command{Body: &RegisterServer{snapshot.Server{Name: name, Incarnation: "x", FeatureLevel: level}}})
}

// A cluster starts at the first level, whichever version applies its first Start.
func TestFeatureLevel_StartsAtOne(t *testing.T) {
	var digests []snapshot.Digest
	for _, level := range []uint32{FeatureLevel, later} {
		m := New(snapshot.Empty())
		m.Level = level
		if _, err := m.Apply(1, 1, EncodeStart(Start{ClusterID: "C"})); err != nil {
			t.Fatal(err)
		}
		v := m.Publish()
		if v.Cluster.FeatureLevel != 1 {
			t.Errorf("a server of level %d starts at level %d, want 1", level, v.Cluster.FeatureLevel)
		}
		digests = append(digests, v.Digest())
	}
	if digests[0] != digests[1] {
		t.Errorf("got digests %v, want the same on both versions", digests)
	}
}

func TestFeatureLevel_NeedsAllServers(t *testing.T) {
	a := newApplier(t)
	a.m.Level = later
	set := func(level uint32) placement.Verdict { return a.one(Command{Body: &SetFeatureLevel{level}}).Verdict }
	for i, step := range []struct {
		what func()
		want placement.Verdict
	}{
		{func() {}, placement.LevelNotReached},
		{func() { a.announce("s1", later); a.announce("s2", later-1) }, placement.LevelNotReached},
		{func() { a.announce("s2", later) }, placement.Done},
		{func() { a.announce("s3", 1) }, placement.Already}, // too late: that server will stop
	} {
		step.what()
		if got := set(later); got != step.want {
			t.Errorf("step %d: %v, want %v", i, got, step.want)
		}
	}
	v := recode(t, a.m.Publish())
	if v.Cluster.FeatureLevel != later || v.Digest() != v.RecomputeDigest() {
		t.Errorf("got level %d, want %d and a consistent digest", v.Cluster.FeatureLevel, later)
	}
	if err := CheckLevel(v, FeatureLevel); !errors.Is(err, ErrFeatureLevel) {
		t.Errorf("CheckLevel of this version = %v, want ErrFeatureLevel", err)
	}
	if err := CheckLevel(v, later); err != nil {
		t.Errorf("CheckLevel of the later version = %v, want nil", err)
	}
}

// A server must stop if it does not support the level that its cluster has reached.
func TestFeatureLevel_UnsupportedStops(t *testing.T) {
	a := newApplier(t)
	a.announce("s1", later)
	b, err := Encode(Command{Body: &SetFeatureLevel{later}})
	if err != nil {
		t.Fatal(err)
	}
	_, err = a.m.Apply(a.index+1, 1, AppendEntry(nil, Batch{Term: 1}, [][]byte{b}))
	if _, ok := errors.AsType[*EntryError](err); !errors.Is(err, ErrFeatureLevel) || !ok {
		t.Errorf("%v, want an EntryError of ErrFeatureLevel", err)
	}
}

// Even a version that supports a command rejects it until the cluster reaches the command's level.
func TestFeatureLevel_GatesCommands(t *testing.T) {
	minLevels[opMove] = later
	t.Cleanup(func() { delete(minLevels, opMove) })
	a := newApplier(t)
	a.m.Level = later
	move := Command{Body: &Move{Identity: cart1, To: "m1"}}
	if r := a.one(move); r.Verdict != placement.LevelNotReached {
		t.Errorf("at level 1: got %v, want LevelNotReached", r.Verdict)
	}
	a.announce("s1", later)
	a.one(Command{Body: &SetFeatureLevel{later}})
	if r := a.one(move); r.Verdict != placement.NotPlaced {
		t.Errorf("at level %d: got %v, want NotPlaced", later, r.Verdict)
	}
}

// Blocks with the same expiry end in bounded numbers per entry, in the same order on all replicas.
func TestMachine_BlockExpiryIsBounded(t *testing.T) {
	a := newApplier(t)
	const blocks = 3*blocksEndedMax + 5
	var all []Command
	for i := range blocks {
		all = append(all, Command{Body: &Block{Subject: snapshot.Subject{Identity: placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}}, Until: uint64(1000 + i%7)}})
	}
	a.all(all)
	other := New(recode(t, a.m.Publish()))
	left := blocks
	for left > 0 {
		a.index++
		pulse := AppendEntry(nil, Batch{Term: 1, Time: 2000}, nil)
		for _, m := range []*Machine{a.m, other} {
			if _, err := m.Apply(a.index, 1, pulse); err != nil {
				t.Fatal(err)
			}
		}
		left -= min(left, blocksEndedMax)
		v := a.m.Publish()
		if v.BlockCount() != left || v.Digest() != other.Publish().Digest() || v.Digest() != v.RecomputeDigest() {
			t.Fatalf("at %d: %d blocks, want %d; digests %v, %v", a.index, v.BlockCount(), left, v.Digest(), other.Publish().Digest())
		}
	}
}

func TestMachine_BlockAndMoveLimits(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	a := newApplier(t)
	a.one(Command{Body: &Join{placement.Member{ID: "m1", Address: "h:1", Kinds: []string{"cart"}}}})
	a.one(Command{Body: &Join{placement.Member{ID: "m2", Address: "h:1", Kinds: []string{"cart"}}}})
	id := func(i int) placement.Identity { return placement.Identity{Kind: "cart", Key: fmt.Sprint(i)} }
	var places, moves, blocks []Command
	for i := range snapshot.MovesMax + 1 {
		places = append(places, Command{Body: &Place{Identity: id(i)}})
	}
	for i, r := range a.all(places) {
		to := placement.MemberID("m1")
		if r.Owner.ID == to {
			to = "m2"
		}
		moves = append(moves, Command{Body: &Move{Identity: id(i), To: to}})
	}
	for i := range snapshot.BlocksMax + 1 {
		blocks = append(blocks, Command{Body: &Block{Subject: snapshot.Subject{Identity: placement.Identity{Kind: "room", Key: fmt.Sprint(i)}}}})
	}
	for what, list := range map[string][]Command{"move": moves, "block": blocks} {
		for i, r := range a.all(list) {
			want := placement.Done
			if i == len(list)-1 {
				want = placement.LimitReached
			}
			if r.Verdict != want {
				t.Errorf("%s %d: %v, want %v", what, i, r.Verdict, want)
			}
		}
	}
	// The rejected move leaves the placement unchanged.
	last := id(snapshot.MovesMax)
	if e, _ := a.m.Publish().Lookup(last); e.Phase != placement.Pending {
		t.Errorf("after a rejected move: got %+v, want Pending", e)
	}
	// Placing a moved identity frees its slot in the table.
	a.one(Command{Body: &Place{Identity: id(0)}})
	if r := a.one(moves[len(moves)-1]); r.Verdict != placement.Done {
		t.Errorf("move after a slot was freed: got %v, want Done", r.Verdict)
	}
}
