package fsm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// testCluster applies a test's commands to a machine, entry by entry.
type testCluster struct {
	t     *testing.T
	m     *Machine
	index uint64
	batch Batch
	// displaced holds the identities that the leader would mark as such.
	displaced map[placement.Identity]bool
}

func newTestCluster(t *testing.T) *testCluster {
	w := &testCluster{t: t, m: New(snapshot.Empty()), index: 1, batch: Batch{Term: 1}}
	if _, err := w.m.Apply(1, 1, EncodeStart(Start{Server: "s1", ClusterID: "C", Seed: 1, MemberTTL: 5e9})); err != nil {
		t.Fatal(err)
	}
	return w
}

// do applies commands in one entry.
func (w *testCluster) do(bodies ...Body) []Result {
	w.t.Helper()
	var commands [][]byte
	for _, b := range bodies {
		place, _ := b.(*Place)
		c, err := Encode(Command{Body: b, Displaced: place != nil && w.displaced[place.Identity]})
		if err != nil {
			w.t.Fatal(err)
		}
		commands = append(commands, c)
	}
	w.index++
	out, err := w.m.Apply(w.index, w.batch.Term, AppendEntry(nil, w.batch, commands))
	if err != nil {
		w.t.Fatal(err)
	}
	return out.Results
}

// complete advances the barrier past all removals.
func (w *testCluster) complete() {
	w.batch.Barrier = w.index
	w.do()
}

// predictionKinds has a kind for each strategy.
var predictionKinds = placement.StrategyNames()

func kindOf(strategy string) string { return "k-" + strategy[:4] }

// randomMember returns a random member. If capacities is true, some members get a small capacity.
func randomMember(rng *rand.Rand, name string, capacities bool) placement.Member {
	m := placement.Member{
		ID: placement.MemberID(name), Address: fmt.Sprintf("10.0.0.%d:9000", rng.IntN(250)), Weight: 1 + rng.Uint32N(300),
		Labels: []placement.Label{{Name: "zone", Value: []string{"a", "b"}[rng.IntN(2)]}},
	}
	if capacities && rng.IntN(3) == 0 {
		m.Capacity = 1 + rng.Uint32N(12)
	}
	for _, s := range predictionKinds {
		if rng.IntN(5) > 0 {
			m.Kinds = append(m.Kinds, kindOf(s))
		}
	}
	if len(m.Kinds) == 0 {
		m.Kinds = []string{kindOf(placement.StrategyDefault)}
	}
	return m
}

func randomNear(rng *rand.Rand) (n placement.Near) {
	switch rng.IntN(3) {
	case 0:
		n.Label = placement.Label{Name: "zone", Value: "a"}
	case 1:
		n.Member = placement.MemberID(fmt.Sprint("m", rng.IntN(8)))
	}
	return n
}

// randomCluster returns a state with members in every state and placements in every phase.
func randomCluster(t *testing.T, rng *rand.Rand, capacities bool) *snapshot.View {
	w := newTestCluster(t)
	w.do(&RegisterServer{snapshot.Server{Name: "s1", Incarnation: "x", FeatureLevel: FeatureLevel}}, &SetFeatureLevel{FeatureLevel})
	for _, s := range predictionKinds {
		k := placement.KindSettings{Strategy: s, Attempts: 3, Settle: placement.SettleMode(1 + rng.IntN(2))}
		if rng.IntN(4) == 0 {
			k.Require[0] = placement.Label{Name: "zone", Value: "a"}
		}
		if capacities && rng.IntN(4) == 0 {
			k.MemberCapacity = 1 + rng.Uint32N(6)
		}
		w.do(&SetKind{Kind: kindOf(s), Settings: k})
	}
	var incarnations []placement.Incarnation
	join := func(name string) {
		m := randomMember(rng, name, capacities)
		if r := w.do(&Join{m})[0]; r.Verdict == placement.Done { // otherwise it is blocked
			incarnations = append(incarnations, r.Incarnation)
		}
	}
	for i := range 1 + rng.IntN(6) {
		join(fmt.Sprint("m", i))
	}
	for i := range 80 {
		id := placement.Identity{Kind: kindOf(predictionKinds[rng.IntN(len(predictionKinds))]), Key: fmt.Sprint(i % 60)}
		r := w.do(&Place{Identity: id, Near: randomNear(rng)})[0]
		e := r.Entry
		switch rng.IntN(8) {
		case 0: // stays pending
		case 1:
			if e.Owner != 0 {
				w.do(&Fail{Identity: id, Epoch: e.Epoch})
			}
		case 2:
			if e.Owner != 0 {
				w.do(&Confirm{id, e.Owner, e.Epoch}, &Release{id, e.Owner, e.Epoch, placement.Failure{}})
			}
		case 3:
			if e.Owner != 0 {
				w.do(&Confirm{id, e.Owner, e.Epoch}, &Evict{Identity: id})
			}
		default:
			if e.Owner != 0 {
				w.do(&Confirm{id, e.Owner, e.Epoch})
			}
		}
		switch rng.IntN(30) {
		case 0:
			w.do(&Drain{Incarnation: incarnations[rng.IntN(len(incarnations))]})
		case 1:
			join(fmt.Sprint("m", rng.IntN(6)))
		case 2:
			w.do(&Expire{incarnations[rng.IntN(len(incarnations))]})
		case 3, 4:
			w.complete()
		case 5:
			w.do(&Block{Subject: snapshot.Subject{Identity: id}, Reason: "x"})
		case 6:
			w.do(&Block{Subject: snapshot.Subject{Member: placement.MemberID(fmt.Sprint("m", rng.IntN(6)))}, Reason: "x"})
		case 7, 8:
			w.do(&Move{Identity: id, To: placement.MemberID(fmt.Sprint("m", rng.IntN(6)))})
		}
	}
	return w.m.Publish()
}

func randomWhatIf(rng *rand.Rand, v *snapshot.View, capacities bool) (w WhatIf) {
	removed := map[placement.MemberID]bool{}
	for _, m := range v.Roster.All() {
		removed[m.ID] = rng.IntN(3) == 0
		if removed[m.ID] {
			w.Remove = append(w.Remove, m.ID)
		}
		if m.State == placement.MemberBlocked {
			continue // it may not join again
		}
		switch rng.IntN(6) {
		case 0:
			w.Weigh = append(w.Weigh, Weighed{m.ID, 1 + rng.Uint32N(300)})
		case 1:
			if removed[m.ID] {
				w.Add = append(w.Add, randomMember(rng, string(m.ID), capacities))
			}
		}
	}
	for i := range rng.IntN(3) {
		w.Add = append(w.Add, randomMember(rng, fmt.Sprint("new", i), capacities))
	}
	w.ReplaceAll, w.Near = rng.IntN(3) == 0, randomNear(rng)
	return w
}

// performWhatIf performs a WhatIf as real members and clients would. It returns the identities that
// lost their owner, sorted, and the state after they were placed again. If positions is true, the
// commands have different log positions than in the prediction. If order is true, the identities
// are placed in a different order.
func performWhatIf(t *testing.T, rng *rand.Rand, v *snapshot.View, what WhatIf, positions, order bool) (free []placement.Identity, after *snapshot.View) {
	w := &testCluster{t: t, m: New(v), index: v.Index, batch: Batch{Term: v.Term, Barrier: v.Barrier}}
	if positions {
		w.batch.Term++
		if _, err := w.m.Apply(w.index+5, w.batch.Term, EncodeStart(Start{Server: "s2", ClusterID: "C", Seed: 1, MemberTTL: 5e9})); err != nil {
			t.Fatal(err)
		}
		w.index += 5 + rng.Uint64N(1000)
	}
	var joins, ends []Body
	for _, x := range what.Weigh {
		m := *v.Roster.Find(x.Member)
		m.Weight = x.Weight
		joins = append(joins, &Join{m})
	}
	for _, m := range what.Add {
		joins = append(joins, &Join{m})
	}
	for m := range v.Members() {
		if !m.State.Alive() || !slices.Contains(what.Remove, m.ID) {
			continue
		}
		if rng.IntN(2) == 0 {
			ends = append(ends, &Leave{m.Incarnation})
		} else {
			ends = append(ends, &Expire{m.Incarnation})
		}
	}
	if positions {
		for _, b := range append(joins, ends...) {
			w.do(b)
		}
	} else {
		w.do(append(joins, ends...)...) // one entry, as in the prediction
	}
	var releases []Body
	now := w.m.Publish()
	for p := range v.Placements() {
		if e, owner := now.Lookup(p.Identity); what.ReplaceAll && owner != nil {
			releases = append(releases, &Release{p.Identity, e.Owner, e.Epoch, placement.Failure{}})
		}
	}
	w.do(releases...)
	w.complete()
	now, w.displaced = w.m.Publish(), map[placement.Identity]bool{}
	for p := range v.Placements() {
		if e, _ := now.Lookup(p.Identity); p.Owner != nil && e.Phase == placement.Absent {
			free = append(free, p.Identity)
			w.displaced[p.Identity] = slices.Contains(what.Remove, p.Owner.ID)
		}
	}
	slices.SortFunc(free, placement.Identity.Compare)
	var places []Body
	for _, id := range free {
		places = append(places, &Place{Identity: id, Near: what.Near})
	}
	if order {
		rng.Shuffle(len(places), func(i, j int) { places[i], places[j] = places[j], places[i] })
	}
	for len(places) > 0 {
		n := len(places)
		if positions {
			n = 1 + rng.IntN(n)
		}
		w.do(places[:n]...)
		places = places[n:]
	}
	return free, w.m.Publish()
}

// ownerOf describes an identity's owner independently of log positions: by name, and by whether it
// is the original incarnation or a later one.
func ownerOf(before, v *snapshot.View, id placement.Identity) string {
	e, m := v.Lookup(id)
	if m == nil {
		return "no member"
	}
	if before.Incarnation(m.Incarnation) != nil {
		return fmt.Sprintf("%s of incarnation %d (%v)", m.ID, m.Incarnation, e.Reason)
	}
	return fmt.Sprintf("%s of a new incarnation (%v)", m.ID, e.Reason)
}

// Predictions are exact for every identity, across random clusters and changes.
func TestPredict_MatchesOutcome(t *testing.T) {
	type counter struct{ checked, moved int }
	counts := map[string]*counter{}
	for seed := range uint64(400) {
		rng := rand.New(rand.NewPCG(seed, 7))
		capacities := seed%2 == 0
		v := randomCluster(t, rng, capacities)
		what := randomWhatIf(rng, v, capacities)
		digest := v.RecomputeDigest()
		p, err := Predict(v, what)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if v.RecomputeDigest() != digest || p.Before != v {
			t.Fatalf("seed %d: Predict modified its input view", seed)
		}
		moves := map[placement.Identity]PredictedMove{}
		for m := range p.Moves() {
			moves[m.Identity] = m
		}
		for _, how := range []struct {
			name             string
			positions, order bool
			holds            Certainty // the weakest certainty that must hold
		}{{"as predicted", false, false, Drawn}, {"elsewhere in the log", true, false, CertainInOrder}, {"in another order", true, true, CertainAlways}} {
			free, after := performWhatIf(t, rng, v, what, how.positions, how.order)
			if !slices.Equal(free, p.Ended) {
				t.Fatalf("seed %d, %s: %v lost their owner, want the predicted %v", seed, how.name, free, p.Ended)
			}
			for _, id := range free {
				certainty := p.Certainty(id.Kind)
				if certainty > how.holds {
					continue
				}
				got, want := ownerOf(v, after, id), ownerOf(v, p.After, id)
				if got != want {
					t.Fatalf("seed %d, %s: %v is owned by %s, want the predicted %s (%v)", seed, how.name, id, got, want, certainty)
				}
				_, from := v.Lookup(id)
				_, to := after.Lookup(id)
				m, moved := moves[id]
				if moved != (to == nil || to.Incarnation != from.Incarnation) || moved && (m.From != from || (m.To == nil) != (to == nil)) {
					t.Fatalf("seed %d, %s: %v has the predicted move %+v, but is owned by %s", seed, how.name, id, m, got)
				}
				name := id.Kind + " " + how.name
				if counts[name] == nil {
					counts[name] = &counter{}
				}
				counts[name].checked++
				if moved {
					counts[name].moved++
				}
			}
			// No other placement moves.
			for x := range v.Placements() {
				if _, found := slices.BinarySearchFunc(free, x.Identity, placement.Identity.Compare); found || x.Owner == nil {
					continue
				}
				if e, _ := after.Lookup(x.Identity); e != x.Entry {
					t.Fatalf("seed %d, %s: unaffected %v is %+v, want %+v", seed, how.name, x.Identity, e, x.Entry)
				}
			}
		}
	}
	for _, s := range predictionKinds {
		for _, how := range []string{"as predicted", "elsewhere in the log", "in another order"} {
			n := counts[kindOf(s)+" "+how]
			if n == nil && (s == "random-by-index" || s == "least-loaded" && how == "in another order") {
				continue // needs a single candidate, which may not occur
			}
			if n == nil || n.checked < 100 || n.moved < 50 {
				t.Errorf("%s %s: got counts %+v, want at least 100 checked and 50 moved", s, how, n)
			}
		}
	}
}

// A prediction must not depend on slot and bucket numbers, which differ between replicas.
func TestPredict_SameOnAllReplicas(t *testing.T) {
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 8))
		v := randomCluster(t, rng, true)
		what := randomWhatIf(rng, v, true)
		a, err := Predict(v, what)
		if err != nil {
			t.Fatal(err)
		}
		b, err := Predict(recode(t, v), what)
		if err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(a.Ended, b.Ended) || a.After.Digest() != b.After.Digest() {
			t.Fatalf("seed %d: the prediction differs after decoding, want the same on all replicas", seed)
		}
	}
}

func TestPredict_RejectsInvalid(t *testing.T) {
	w := newTestCluster(t)
	w.do(&Join{placement.Member{ID: "m1", Address: "h:1", Kinds: []string{"cart"}}})
	w.do(&Block{Subject: snapshot.Subject{Member: "m3"}})
	v := w.m.Publish()
	m2 := placement.Member{ID: "m2", Address: "h:1", Kinds: []string{"cart"}}
	for _, tt := range []struct {
		name   string
		what   WhatIf
		member string // in the *WhatIfError; empty for other errors
	}{
		{"removes an unknown member", WhatIf{Remove: []placement.MemberID{"m2"}}, "m2"},
		{"removes twice", WhatIf{Remove: []placement.MemberID{"m1", "m1"}}, "m1"},
		{"weighs an unknown member", WhatIf{Weigh: []Weighed{{"m2", 1}}}, "m2"},
		{"no weight", WhatIf{Weigh: []Weighed{{"m1", 0}}}, "m1"},
		{"too heavy", WhatIf{Weigh: []Weighed{{"m1", placement.WeightMax + 1}}}, "m1"},
		{"weighs twice", WhatIf{Weigh: []Weighed{{"m1", 1}, {"m1", 2}}}, "m1"},
		{"adds an existing member", WhatIf{Add: []placement.Member{{ID: "m1", Address: "h:1", Kinds: []string{"cart"}}}}, "m1"},
		{"adds twice", WhatIf{Add: []placement.Member{m2, m2}}, "m2"},
		{"adds one that is blocked", WhatIf{Add: []placement.Member{{ID: "m3", Address: "h:1", Kinds: []string{"cart"}}}}, "m3"},
		{"adds one without kinds", WhatIf{Add: []placement.Member{{ID: "m2", Address: "h:1"}}}, ""},
		{"invalid near member", WhatIf{Near: placement.Near{Member: "a b"}}, ""},
	} {
		_, err := Predict(v, tt.what)
		if we, ok := errors.AsType[*WhatIfError](err); err == nil || ok != (tt.member != "") || we != nil && we.Member != tt.member {
			t.Errorf("%s: got %v, want an error for member %q", tt.name, err, tt.member)
		}
	}
	if _, err := Predict(snapshot.Empty(), WhatIf{}); !errors.Is(err, ErrNoState) {
		t.Errorf("empty state: got %v, want ErrNoState", err)
	}
	e := snapshot.NewEditor(v)
	c := v.Cluster
	c.FeatureLevel = FeatureLevel + 1
	e.SetCluster(c)
	if _, err := Predict(e.Publish(), WhatIf{}); !errors.Is(err, ErrFeatureLevel) {
		t.Errorf("newer feature level: got %v, want ErrFeatureLevel", err)
	}
	// The only member restarts: it loses its placements, and its new incarnation gets them.
	if p, err := Predict(v, WhatIf{Remove: []placement.MemberID{"m1"}, Weigh: []Weighed{{"m1", 7}}}); err != nil || p.After.Roster.Find("m1").Weight != 7 {
		t.Errorf("restart: got error %v, want m1 with weight 7", err)
	}
}
