package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// lifecycleEntry returns a log entry that raises a cluster without servers to LifecycleLevel.
func lifecycleEntry(t testing.TB, term uint64) []byte {
	var commands [][]byte
	for _, body := range []Body{&RegisterServer{snapshot.Server{Name: "first", Incarnation: "x", FeatureLevel: LifecycleLevel}}, &SetFeatureLevel{LifecycleLevel}} {
		b, err := Encode(Command{Body: body})
		if err != nil {
			t.Fatal(err)
		}
		commands = append(commands, b)
	}
	return AppendEntry(nil, Batch{Term: term}, commands)
}

// addRandomKeep sometimes sets the fields of a command that concern keeping or a minimum of members.
func addRandomKeep(rng *rand.Rand, body Body) {
	switch n := rng.IntN(8); c := body.(type) {
	case *Place:
		c.Keep, c.IfKept = n == 0, n == 1
	case *Evict:
		c.Drain = n < 2
	case *SetKind:
		if n < 2 {
			c.Settings.MinMembers = 1 + rng.Uint32N(4)
		}
	}
}

func oneOfEachKeep() []Command {
	return []Command{
		{Body: &Place{Identity: cart1, Keep: true}}, {Body: &Place{Identity: cart1, IfKept: true}},
		{Body: &SetKind{Kind: "cart", Settings: placement.KindSettings{MinMembers: 3}}},
	}
}

func (s *script) kept() (lines []string) {
	v := s.m.Publish()
	if v.Digest() != v.RecomputeDigest() {
		s.t.Errorf("at index %d the digest differs from the recomputed one", v.Index)
	}
	for k := range v.KeptAfter("") {
		lines = append(lines, fmt.Sprintf("%v is kept since %d.%d, near %q", k.Identity, k.Epoch.Offset(), k.Epoch.Place(), k.Near.Label.Value))
	}
	for kind := range v.Kinds() {
		if v.AwaitsMembers(kind) {
			lines = append(lines, fmt.Sprintf("%s awaits %d members", kind, v.KindSettings(kind).MinMembers))
		}
	}
	return append(lines, fmt.Sprintf("%d kept", v.KeptCount()))
}

// replayKept follows one applied command in a model of the kept identities, and returns an error if
// its result contradicts the model.
func replayKept(model map[placement.Identity]bool, c command, r Result) error {
	switch {
	case r.Remembered:
	case c.op == opPlace:
		p, _ := decodePlace(c.body)
		id := cloneIdentity(p.Identity)
		if p.Keep && r.Verdict.OK() {
			model[id] = true
		}
		if p.IfKept && !model[id] && r.Verdict.OK() {
			return fmt.Errorf("%v was placed for being kept, but is not", id)
		}
		if model[id] && r.Verdict == placement.Done && r.Entry.Phase != placement.Pending {
			return fmt.Errorf("%v is kept, but was placed without an activation order", id)
		}
	case c.op == opEvict:
		h, _ := decodePlacementRef(c.body, 0, 3)
		if !h.drain && (r.Verdict.OK() || r.Verdict == placement.Unsettled) {
			delete(model, h.identity)
		}
	}
	return nil
}

// On random logs, exactly the identities are kept that a request has kept and none has removed. A
// kind waits only while it has too few members and no placements, and always if it has no member.
func TestMachine_KeptAndAwaiting(t *testing.T) {
	keptSeen, awaitingSeen, startedSeen := 0, 0, 0
	for seed := range uint64(6) {
		m, model := New(snapshot.Empty()), map[placement.Identity]bool{}
		for _, l := range randomLog(t, seed, 1500) {
			out, err := m.Apply(l.index, l.term, l.data)
			if err != nil {
				t.Fatal(err)
			}
			for i, r := range out.Results {
				c, _ := decodeCommand(m.entry.commands[i])
				if err := replayKept(model, c, r); err != nil {
					t.Fatalf("seed %d, index %d: %v", seed, l.index, err)
				}
			}
			v := m.Publish()
			kept := slices.Collect(v.KeptAfter(""))
			if len(kept) != len(model) || slices.ContainsFunc(kept, func(k snapshot.Kept) bool { return !model[k.Identity] }) {
				t.Fatalf("seed %d, index %d: kept are %v, want %v", seed, l.index, kept, model)
			}
			keptSeen += len(kept)
			for kind := range v.Kinds() {
				minimum := int(v.KindSettings(kind).MinMembers)
				if v.Cluster.FeatureLevel < LifecycleLevel && minimum+len(kept) > 0 {
					t.Fatalf("seed %d, index %d: data of level 3 at level %d", seed, l.index, v.Cluster.FeatureLevel)
				}
				below, awaits := len(v.Eligible(nil, kind)) < minimum, v.AwaitsMembers(kind)
				if awaits && (!below || m.hasPlacements(kind)) || !awaits && minimum > 0 && !m.hasHost(kind) {
					t.Fatalf("seed %d, index %d: %s awaits members: %t, is below its minimum: %t", seed, l.index, kind, awaits, below)
				}
				if awaits {
					awaitingSeen++
				} else if below {
					startedSeen++
				}
			}
		}
	}
	if keptSeen == 0 || awaitingSeen == 0 || startedSeen == 0 {
		t.Errorf("the logs had %d kept identities, %d waiting kinds and %d that continued below their minimum; want some of each", keptSeen, awaitingSeen, startedSeen)
	}
}

func newLifecycleApplier(t *testing.T) *applier {
	a := newApplier(t)
	a.announce("s1", LifecycleLevel)
	a.one(Command{Body: &SetFeatureLevel{LifecycleLevel}})
	a.one(Command{Body: &Join{placement.Member{ID: "m1", Address: "h:1", Kinds: []string{"cart"}}}})
	return a
}

func TestKeep_Limit(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	a := newLifecycleApplier(t)
	commands := make([]Command, snapshot.KeptMax)
	for i := range commands {
		commands[i].Body = &Place{Identity: placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}, Keep: true}
	}
	a.all(commands)
	a.m = New(recode(t, a.m.Publish()))
	extra := placement.Identity{Kind: "cart", Key: "extra"}
	for i, step := range []struct {
		body Body
		want placement.Verdict
	}{
		{&Place{Identity: extra, Keep: true}, placement.LimitReached},
		{&Evict{Identity: extra}, placement.NotPlaced}, // so it was not placed either
		{&Place{Identity: cart1, Keep: true}, placement.Already},
		{&Evict{Identity: cart1}, placement.Done},
		{&Place{Identity: extra, Keep: true}, placement.Done},
	} {
		if got := a.one(Command{Body: step.body}).Verdict; got != step.want {
			t.Errorf("step %d: %v, want %v", i, got, step.want)
		}
	}
}

// A restore retains kept identities and minimums.
func TestKeep_Restore(t *testing.T) {
	a := newLifecycleApplier(t)
	a.one(Command{Body: &Place{Identity: cart1, Keep: true}})
	a.one(Command{Body: &SetKind{Kind: "room", Settings: placement.KindSettings{MinMembers: 2}}})
	restored, err := Restore(a.m.Publish(), "D", 0, false)
	if err != nil {
		t.Fatal(err)
	}
	if v := recode(t, restored); v.KeptCount() != 1 || !v.AwaitsMembers("room") || v.KindSettings("room").MinMembers != 2 {
		t.Errorf("restored: got %d kept and settings %+v, want 1 and a minimum of 2 that is awaited", v.KeptCount(), v.KindSettings("room"))
	}
}
