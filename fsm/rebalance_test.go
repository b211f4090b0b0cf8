package fsm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// testClusterAt returns a workshop that starts from v.
func testClusterAt(t *testing.T, v *snapshot.View) *testCluster {
	return &testCluster{t: t, m: New(v), index: v.Index, batch: Batch{Term: v.Term, Barrier: v.Barrier, Time: v.Time}}
}

// move performs a complete move: eviction, release, placement and confirmation.
func (w *testCluster) move(id placement.Identity, epoch placement.Epoch, to placement.MemberID) (placement.Verdict, *placement.Member) {
	r := w.do(&Move{Identity: id, Epoch: epoch, To: to})[0]
	if r.Entry.Phase == placement.Settled && r.Entry.Draining {
		w.do(&Release{id, r.Entry.Owner, r.Entry.Epoch, placement.Failure{}})
	}
	w.complete()
	w.complete()
	placed := w.do(&Place{Identity: id})[0]
	if placed.Entry.Owner != 0 {
		w.do(&Confirm{id, placed.Entry.Owner, placed.Entry.Epoch})
	}
	_, owner := w.m.Publish().Lookup(id)
	return r.Verdict, owner
}

// Every planned move is accepted and reaches its target, and the final counts match the plan. A
// second plan is empty, unless the first reached its limit on moves.
func TestRebalance_MatchesPlan(t *testing.T) {
	made, done := 0, 0
	for seed := range uint64(longtest.Rounds(1600, 800)) {
		rng := rand.New(rand.NewPCG(seed, 30))
		v := randomCluster(t, rng, seed%2 == 0)
		what := Rebalancing{Within: rng.Uint32N(30), Most: 1 + rng.IntN(60)}
		if rng.IntN(3) == 0 {
			what.Kind = kindOf(predictionKinds[rng.IntN(len(predictionKinds))])
			if !v.HasKind(what.Kind) {
				continue
			}
		}
		p, err := Rebalance(v, what)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if n := len(p.Begun) + len(p.Moves); n > what.Most {
			t.Fatalf("seed %d: got %d moves, want at most %d", seed, n, what.Most)
		}
		w := testClusterAt(t, v)
		diverted := v.MoveCount() != len(p.Begun)
		for _, m := range p.Begun {
			_, owner := w.move(m.Identity, 0, m.To)
			diverted = diverted || owner == nil || owner.ID != m.To
		}
		for _, m := range p.Moves {
			if e, _ := v.Lookup(m.Identity); e.Phase != placement.Settled || e.Draining {
				t.Fatalf("seed %d: the plan moves %v, which is %+v; want it settled and not draining", seed, m.Identity, e)
			}
			if m.From.State != placement.MemberLive || m.To.State != placement.MemberLive {
				t.Fatalf("seed %d: the plan moves from a %v to a %v member, want both live", seed, m.From.State, m.To.State)
			}
			verdict, owner := w.move(m.Identity, m.Epoch, m.To.ID)
			if !diverted && (verdict != placement.Done || owner == nil || owner.ID != m.To.ID) {
				t.Fatalf("seed %d: move of %v to %s: got %v and owner %v, want Done and the target", seed, m.Identity, m.To.ID, verdict, owner)
			}
			made++
		}
		after := w.m.Publish()
		if after.Digest() != after.RecomputeDigest() {
			t.Fatalf("seed %d: the digest differs from the recomputed one", seed)
		}
		if diverted {
			continue // an earlier move could not reach its target
		}
		for _, k := range p.Kinds {
			for _, m := range k.Members {
				if got := after.MemberKindLoad(m.Member.Incarnation, k.Kind); got != m.After {
					t.Fatalf("seed %d: %s owns %d of %s, want the planned %d: %+v", seed, m.Member.ID, got, k.Kind, m.After, p)
				}
				if (m.Before >= m.Share && m.After < m.Share) || (m.Before <= m.Share && m.After > m.Share) {
					t.Fatalf("seed %d: the plan takes %+v past its share", seed, m)
				}
			}
		}
		again, err := Rebalance(after, what)
		if err != nil {
			t.Fatal(err)
		}
		if n := len(p.Begun) + len(p.Moves); n < what.Most && len(again.Moves)+len(again.Begun) > 0 && !limited(v, p) {
			t.Fatalf("seed %d: after %d of at most %d moves the next plan has %+v, want none", seed, n, what.Most, again.Moves)
		}
		done++
	}
	t.Logf("%d moves of %d plans", made, done)
	if made < 500 || done < 200 {
		t.Errorf("got %d moves and %d complete plans, want at least 500 and 200", made, done)
	}
}

// limited reports whether a second plan may have moves: capacities let one kind use what another
// freed, and evicted identities become free.
func limited(v *snapshot.View, p *Rebalanced) bool {
	for p := range v.Placements() {
		if p.Entry.Draining || p.Entry.Phase == placement.Pending {
			return true
		}
	}
	for _, k := range p.Kinds {
		if v.KindSettings(k.Kind).MemberCapacity != 0 {
			return true
		}
		for _, m := range k.Members {
			if m.Member.Capacity != 0 {
				return true
			}
		}
	}
	return false
}

// placeSettled places and confirms n identities of a kind.
func placeSettled(t *testing.T, w *testCluster, kind string, n int) {
	t.Helper()
	for i := range n {
		id := placement.Identity{Kind: kind, Key: fmt.Sprint(i)}
		r := w.do(&Place{Identity: id})[0]
		if r.Verdict != placement.Done {
			t.Fatalf("Place: got %v, want Done", r.Verdict)
		}
		w.do(&Confirm{id, r.Entry.Owner, r.Entry.Epoch})
	}
}

// A join moves nothing. A rebalance moves a quarter of the identities to the fourth member, and no
// others.
func TestRebalance_NewMember(t *testing.T) {
	w := newTestCluster(t)
	w.do(&SetKind{Kind: "cart", Settings: placement.KindSettings{Strategy: placement.LeastLoaded{}.Name()}})
	for i := range 3 {
		w.do(&Join{placement.Member{ID: placement.MemberID(fmt.Sprint("m", i)), Address: "a:1", Kinds: []string{"cart"}}})
	}
	placeSettled(t, w, "cart", 60)
	if p, err := Rebalance(w.m.Publish(), Rebalancing{Within: 10, Most: 1000}); err != nil || len(p.Moves) != 0 {
		t.Fatalf("balanced members: Rebalance = %+v, %v; want no moves", p, err)
	}
	w.do(&Join{placement.Member{ID: "m3", Address: "a:1", Kinds: []string{"cart"}}})
	v := w.m.Publish()
	p, err := Rebalance(v, Rebalancing{Within: 10, Most: 1000})
	if err != nil || len(p.Moves) != 14 || p.Kinds[0].Uneven != 0 {
		t.Fatalf("Rebalance = %+v, %v; want 14 moves and no uneven member", p, err)
	}
	for _, m := range p.Moves {
		if m.To.ID != "m3" {
			t.Errorf("%v moves to %s, want m3", m.Identity, m.To.ID)
		}
	}
	// Two moves are left in progress. The next plan reports them and adds only the remainder.
	first, second := p.Moves[0], p.Moves[1]
	w.do(&Move{Identity: first.Identity, Epoch: first.Epoch, To: "m3"}, &Move{Identity: second.Identity, Epoch: second.Epoch, To: "m3"})
	w.do(&Release{second.Identity, second.From.Incarnation, second.Epoch, placement.Failure{}})
	next, err := Rebalance(w.m.Publish(), Rebalancing{Within: 10, Most: 1000})
	if err != nil || len(next.Begun) != 2 || len(next.Moves) != len(p.Moves)-2 {
		t.Errorf("got %d begun and %d new moves, %v; want 2 and 12", len(next.Begun), len(next.Moves), err)
	}
	if fewer, err := Rebalance(w.m.Publish(), Rebalancing{Within: 10, Most: 5}); err != nil || len(fewer.Begun)+len(fewer.Moves) != 5 || fewer.Kinds[0].Uneven == 0 {
		t.Errorf("Rebalance = %+v, %v; want 5 moves and an uneven member", fewer, err)
	}
}

// Members that are draining, blocked or do not host the kind are skipped. So are blocked and
// evicted identities, and prefer-local kinds unless they are named.
func TestRebalance_SkipsIneligible(t *testing.T) {
	w := newTestCluster(t)
	near := placement.PreferLocal{}.Name()
	w.do(&SetKind{Kind: "near", Settings: placement.KindSettings{Strategy: near}})
	m0 := w.do(&Join{placement.Member{ID: "m0", Address: "a:1", Kinds: []string{"cart", "near"}}})[0].Incarnation
	placeSettled(t, w, "cart", 40)
	placeSettled(t, w, "near", 40)
	drains := w.do(&Join{placement.Member{ID: "m1", Address: "a:1", Kinds: []string{"cart", "near"}}})[0].Incarnation
	w.do(&Join{placement.Member{ID: "m2", Address: "a:1", Kinds: []string{"cart", "near"}}})
	w.do(&Join{placement.Member{ID: "m3", Address: "a:1", Kinds: []string{"room"}}})
	w.do(&Join{placement.Member{ID: "m4", Address: "a:1", Kinds: []string{"cart", "near"}}})
	w.do(&Drain{Incarnation: drains})
	w.do(&Block{Subject: snapshot.Subject{Member: "m2"}})
	blocked, stops := placement.Identity{Kind: "cart", Key: "1"}, placement.Identity{Kind: "cart", Key: "2"}
	w.do(&Evict{Identity: stops}, &Block{Subject: snapshot.Subject{Identity: blocked}})
	p, err := Rebalance(w.m.Publish(), Rebalancing{Most: 1000})
	if err != nil || len(p.Kinds) != 2 || p.Kinds[0].Kind != "cart" || len(p.Kinds[0].Members) != 2 {
		t.Fatalf("Rebalance = %+v, %v; want two kinds, with two members for cart", p, err)
	}
	if len(p.Moves) != 19 && len(p.Moves) != 20 {
		t.Errorf("got %d moves, want 19 or 20", len(p.Moves))
	}
	for _, m := range p.Moves {
		if m.To.ID != "m4" || m.From.Incarnation != m0 || m.Identity == stops || m.Identity == blocked {
			t.Errorf("got move %+v, want one from m0 to m4 that is neither evicted nor blocked", m)
		}
	}
	if p, err := Rebalance(w.m.Publish(), Rebalancing{Kind: "near", Most: 1000}); err != nil || len(p.Moves) < 19 || p.Kinds[0].Strategy != near {
		t.Errorf("named kind: Rebalance = %+v, %v; want at least 19 moves by prefer-local", p, err)
	}
}

// Removing an identity cancels its move at every stage, so the move cannot recreate it.
func TestRebalance_RemovalCancelsMove(t *testing.T) {
	for _, when := range []string{"the owner stops", "the owner has released it", "the removal is complete"} {
		t.Run(when, func(t *testing.T) {
			w := newTestCluster(t)
			for _, name := range []placement.MemberID{"m1", "m2"} {
				w.do(&Join{placement.Member{ID: name, Address: "a:1", Kinds: []string{"cart"}}})
			}
			placeSettled(t, w, "cart", 1)
			id := placement.Identity{Kind: "cart", Key: "0"}
			e, owner := w.m.Publish().Lookup(id)
			to := placement.MemberID("m1")
			if owner.ID == to {
				to = "m2"
			}
			steps := map[string]func(){
				"the owner stops":           func() { w.do(&Move{Identity: id, To: to}) },
				"the owner has released it": func() { w.do(&Release{id, e.Owner, e.Epoch, placement.Failure{}}) },
				"the removal is complete":   w.complete,
			}
			for _, step := range []string{"the owner stops", "the owner has released it", "the removal is complete"} {
				steps[step]()
				if step == when {
					w.do(&Evict{Identity: id})
				}
			}
			v := w.m.Publish()
			p, err := Rebalance(v, Rebalancing{Within: 100, Most: 10})
			if err != nil || len(p.Begun) != 0 || len(p.Moves) != 0 || v.MoveCount() != 0 {
				t.Errorf("%d moves remain and Rebalance = %+v, %v; want no moves", v.MoveCount(), p, err)
			}
		})
	}
}

// The move of a blocked identity cannot complete, and is ignored until the block ends.
func TestRebalance_IgnoresBlockedMove(t *testing.T) {
	w := newTestCluster(t)
	for _, name := range []placement.MemberID{"m1", "m2"} {
		w.do(&Join{placement.Member{ID: name, Address: "a:1", Kinds: []string{"cart"}}})
	}
	id := placement.Identity{Kind: "cart", Key: "7"}
	r := w.do(&Place{Identity: id})[0]
	w.do(&Confirm{id, r.Entry.Owner, r.Entry.Epoch})
	to := placement.MemberID("m1")
	if r.Owner.ID == to {
		to = "m2"
	}
	w.do(&Move{Identity: id, To: to})
	blocked := snapshot.Subject{Identity: id}
	for _, tt := range []struct {
		change Body
		begun  int
	}{{&Block{Subject: blocked}, 0}, {&Release{id, r.Entry.Owner, r.Entry.Epoch, placement.Failure{}}, 0}, {&Unblock{blocked}, 1}} {
		w.do(tt.change)
		p, err := Rebalance(w.m.Publish(), Rebalancing{Most: 10})
		if err != nil || len(p.Begun) != tt.begun || len(p.Moves) > 0 {
			t.Errorf("after %+v: Rebalance = %+v, %v; want %d begun and no new moves", tt.change, p, err, tt.begun)
		}
	}
}

// A move in progress reserves capacity on its target, whatever its kind.
func TestRebalance_MovesReserveCapacity(t *testing.T) {
	w := newTestCluster(t)
	w.do(&Join{placement.Member{ID: "m1", Address: "a:1", Kinds: []string{"cart", "job"}}})
	placeSettled(t, w, "cart", 20)
	placeSettled(t, w, "job", 2)
	w.do(&Join{placement.Member{ID: "m2", Address: "a:1", Kinds: []string{"cart", "job"}, Capacity: 6}})
	jobs := []placement.Identity{{Kind: "job", Key: "0"}, {Kind: "job", Key: "1"}}
	for _, id := range jobs {
		w.do(&Move{Identity: id, To: "m2"})
	}
	p, err := Rebalance(w.m.Publish(), Rebalancing{Kind: "cart", Most: 1000})
	if err != nil || len(p.Moves) == 0 {
		t.Fatalf("Rebalance = %+v, %v; want some moves", p, err)
	}
	for _, m := range p.Moves {
		w.move(m.Identity, m.Epoch, m.To.ID)
	}
	for _, id := range jobs {
		if _, owner := w.move(id, 0, "m2"); owner == nil || owner.ID != "m2" {
			t.Errorf("after %d moves to m2, which has capacity 6, %v is on %+v; want m2", len(p.Moves), id, owner)
		}
	}
}

// All moves can start before any owner has released anything, and each reaches its target in any
// order of completion.
func TestRebalance_ConcurrentMoves(t *testing.T) {
	for _, begun := range []int{0, 10} {
		w := newTestCluster(t)
		w.do(&Join{placement.Member{ID: "m1", Address: "a:1", Kinds: []string{"cart", "job"}, Capacity: 20}})
		placeSettled(t, w, "cart", 20) // fills the member
		w.do(&Join{placement.Member{ID: "m2", Address: "a:1", Kinds: []string{"cart", "job"}}})
		placeSettled(t, w, "job", 20)
		w.do(&Join{placement.Member{ID: "m3", Address: "a:1", Kinds: []string{"cart", "job"}}})
		for i := range begun {
			w.do(&Move{Identity: placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}, To: "m3"})
		}
		p, err := Rebalance(w.m.Publish(), Rebalancing{Most: 1000})
		if err != nil || len(p.Begun) != begun || len(p.Moves) == 0 {
			t.Fatalf("Rebalance = %+v, %v; want %d begun and some new moves", p, err, begun)
		}
		for _, m := range p.Moves {
			if r := w.do(&Move{Identity: m.Identity, Epoch: m.Epoch, To: m.To.ID})[0]; r.Verdict != placement.Done {
				t.Errorf("%d begun: move of %v from %s to %s: got %v, want Done", begun, m.Identity, m.From.ID, m.To.ID, r.Verdict)
			}
		}
		for _, m := range slices.Backward(p.Moves) {
			if _, owner := w.move(m.Identity, m.Epoch, m.To.ID); owner == nil || owner.ID != m.To.ID {
				t.Errorf("%d begun: %v is on %+v, want %s", begun, m.Identity, owner, m.To.ID)
			}
		}
	}
}

func TestRebalance_RejectsInvalid(t *testing.T) {
	w := newTestCluster(t)
	v := w.m.Publish()
	for _, bad := range []Rebalancing{{}, {Most: -1}, {Most: RebalanceMovesMax + 1}, {Most: 1, Within: RebalanceWithinMax + 1}, {Most: 1, Kind: "none"}} {
		var e *RebalanceError
		if p, err := Rebalance(v, bad); !errors.As(err, &e) || p != nil {
			t.Errorf("Rebalance(%+v) = %v, %v; want a RebalanceError", bad, p, err)
		}
	}
	if _, err := Rebalance(snapshot.Empty(), Rebalancing{Most: 1}); !errors.Is(err, ErrNoState) {
		t.Errorf("empty state: got %v, want ErrNoState", err)
	}
	if p, err := Rebalance(v, Rebalancing{Most: 1}); err != nil || len(p.Moves) != 0 {
		t.Errorf("no members: Rebalance = %+v, %v; want no moves", p, err)
	}
}

// An outgoing identity counts toward the kind's per-member capacity until it is gone.
func TestRebalance_FullKindCountsOutgoing(t *testing.T) {
	w := newTestCluster(t)
	w.do(&SetKind{Kind: "cart", Settings: placement.KindSettings{MemberCapacity: 10}})
	join := func(id placement.MemberID, weight uint32) placement.Incarnation {
		return w.do(&Join{placement.Member{ID: id, Address: "a:1", Kinds: []string{"cart"}, Weight: weight}})[0].Incarnation
	}
	place := func(from, to int) {
		for i := from; i < to; i++ {
			id := placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}
			r := w.do(&Place{Identity: id})[0]
			w.do(&Confirm{id, r.Entry.Owner, r.Entry.Epoch})
		}
	}
	join("m1", 1000)
	place(0, 10)
	m2 := join("m2", 10)
	place(10, 15)
	w.do(&Drain{Incarnation: m2})
	join("m3", 10)
	place(15, 20)
	w.do(&Drain{Incarnation: m2, Off: true})
	for i := range 4 { // start moves without completing them
		w.do(&Move{Identity: placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}, To: "m2"})
	}
	p, err := Rebalance(w.m.Publish(), Rebalancing{Most: 1000})
	if err != nil || len(p.Begun) != 4 {
		t.Fatalf("Rebalance = %+v, %v; want 4 begun moves", p, err)
	}
	for _, m := range p.Moves {
		if r := w.do(&Move{Identity: m.Identity, Epoch: m.Epoch, To: m.To.ID})[0]; r.Verdict != placement.Done {
			t.Errorf("move of %v from %s to %s: got %v, want Done", m.Identity, m.From.ID, m.To.ID, r.Verdict)
		}
	}
}
