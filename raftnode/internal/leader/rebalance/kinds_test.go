package rebalance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

func kindNames(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("k", i))
	}
	return names
}

// totals returns how many identities each member owns, in the order of their names.
func totals(v *snapshot.View) (list []int) {
	for _, m := range v.Roster.All() {
		load := v.MemberLoad(m.Incarnation)
		list = append(list, int(load.Settled+load.Pending))
	}
	return list
}

func (w *world) wantStatus(kind string, state State, waitsFor string) {
	w.t.Helper()
	if got := w.balancer.byName[kind].status; got.State != state || !strings.Contains(got.WaitsFor, waitsFor) {
		w.t.Errorf("%s is %v and waits for %q, want %v and %q", kind, got.State, got.WaitsFor, state, waitsFor)
	}
}

// The rebalancer, a single rebalance and a prediction all arrive at the same totals.
func TestBalancer_FewIdentities(t *testing.T) {
	for name, tt := range map[string]struct {
		kinds, each int
		old, added  []placement.MemberID
		moves       int
		want        []int
	}{
		"one kind":   {1, 4, []placement.MemberID{"a", "b"}, []placement.MemberID{"c", "d"}, 2, []int{1, 1, 1, 1}},
		"singletons": {12, 1, []placement.MemberID{"a"}, []placement.MemberID{"b", "c"}, 8, []int{4, 4, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, kindNames(tt.kinds)...)
			w.join(0, tt.old...)
			for _, kind := range kindNames(tt.kinds) {
				w.do(&fsm.SetKind{Kind: kind, Settings: placement.KindSettings{Strategy: "least-loaded"}})
				w.place(kind, tt.each)
			}
			var change fsm.WhatIf
			for _, name := range tt.added {
				change.Add = append(change.Add, placement.Member{ID: name, Address: "h:1", Kinds: w.hosted})
			}
			predicted, err := fsm.Predict(w.view, change)
			if err != nil {
				t.Fatal(err)
			}
			if got := totals(predicted.After); !slices.Equal(got, tt.want) || len(predicted.Ended) != tt.moves {
				t.Errorf("predicted %v after %d moves, want %v after %d", got, len(predicted.Ended), tt.want, tt.moves)
			}
			w.join(0, tt.added...)
			if plan, err := fsm.Rebalance(w.view, fsm.Rebalancing{Within: 10, Most: 100}); err != nil || len(plan.Moves) != tt.moves {
				t.Errorf("a single rebalance plans %+v, %v; want %d moves", plan, err, tt.moves)
			}
			if moves, got := w.run(time.Minute), totals(w.view); !slices.Equal(got, tt.want) || moves != tt.moves {
				t.Errorf("got %v after %d moves, want %v after %d", got, moves, tt.want, tt.moves)
			}
		})
	}
}

// Whatever the kinds and the members, no identity returns to a member, the moves end, and a single
// rebalance then has nothing to do.
func TestBalancer_NeverMovesBack(t *testing.T) {
	moved := 0
	for seed := range uint64(longtest.Rounds(300, 15)) {
		rng := rand.New(rand.NewPCG(seed, 1))
		kinds, strategies := kindNames(1+rng.IntN(8)), placement.StrategyNames()
		w := newWorld(t, kinds...)
		w.do(&fsm.SetRebalancer{Settings: placement.RebalancerSettings{HoldBackMs: 500, AtOnce: 1 + rng.Uint32N(16)}})
		join := func(prefix string) {
			for i := range 1 + rng.IntN(3) {
				w.join(100*(1+rng.Uint32N(1+uint32(seed%3))), placement.MemberID(fmt.Sprint(prefix, i)))
			}
		}
		join("old")
		for _, kind := range kinds {
			w.do(&fsm.SetKind{Kind: kind, Settings: placement.KindSettings{Strategy: strategies[rng.IntN(len(strategies))]}})
			w.place(kind, 1+rng.IntN(1<<rng.IntN(6)))
		}
		join("new")
		visited := map[placement.Identity][]placement.MemberID{}
		for p := range w.view.Placements() {
			visited[p.Identity] = []placement.MemberID{p.Owner.ID}
		}
		moved += w.run(time.Minute)
		for _, m := range w.moves {
			if slices.Contains(visited[m.Identity], m.To) {
				t.Fatalf("seed %d: %v moves to %s, after it was on %v", seed, m.Identity, m.To, visited[m.Identity])
			}
			visited[m.Identity] = append(visited[m.Identity], m.To)
		}
		w.balancer = New(ttl)
		w.wantNoMoves(5*time.Second, fmt.Sprintf("under the next leader, with seed %d", seed))
		if plan, err := fsm.Rebalance(w.view, fsm.Rebalancing{Within: 10, Most: 100}); err != nil || len(plan.Moves) > 0 {
			t.Fatalf("seed %d: a single rebalance plans %+v, %v; want no moves", seed, plan, err)
		}
	}
	if moved == 0 {
		t.Error("nothing moved")
	}
}

func TestBalancer_StalledKind(t *testing.T) {
	w := newWorld(t, "cart", "room")
	w.join(0, "a")
	w.place("room", 400)
	w.join(0, "b")
	w.stuckKind = "room"
	w.run(30 * time.Second) // it takes all the slots that it can get
	w.wantStatus("room", Moving, "a to release room/")

	w.do(&fsm.SetKind{Kind: "cart", Settings: placement.KindSettings{Strategy: "prefer-local"}})
	for i := range 200 {
		w.do(&fsm.Place{Identity: placement.Identity{Kind: "cart", Key: fmt.Sprint(i)}, Near: placement.Near{Member: "a"}})
	}
	w.run(30 * time.Second)
	w.wantOwned("b", 95, 100)
	if got := w.balancer.Status().Moving; got > placement.RebalanceAtOnceDefault {
		t.Errorf("%d moves in progress, want at most %d", got, placement.RebalanceAtOnceDefault)
	}
}

func TestBalancer_CrashLoopingMember(t *testing.T) {
	for name, nameOf := range map[string]func(int) placement.MemberID{
		"same name": func(int) placement.MemberID { return "z" },
		"new names": func(i int) placement.MemberID { return placement.MemberID(fmt.Sprint("z", i)) },
	} {
		t.Run(name, func(t *testing.T) {
			w := uneven(t)
			const lives = 8
			for i := range lives {
				w.away = ""
				w.join(0, nameOf(i))
				w.run(2 * time.Second)
				w.away = nameOf(i)
				w.run(ttl)
				if i == lives-1 {
					w.wantStatus("cart", Even, string(nameOf(i))+" to stay up")
				}
				w.do(&fsm.Expire{Incarnation: w.incarnation(nameOf(i))})
			}
			w.wantOwned("a", 300, 315)
			if i := slices.IndexFunc(w.moves, func(m *fsm.Move) bool { return m.To >= "z" }); i >= 0 {
				t.Errorf("%v was moved to %s, want no move to it", w.moves[i].Identity, w.moves[i].To)
			}
			w.away = ""
			w.join(0, "z") // repaired
			w.run(40 * time.Second)
			w.wantOwned("z", 214, 225)
		})
	}
}

func TestBalancer_StatusNamesMember(t *testing.T) {
	w := even(t)
	w.run(20 * time.Second)
	w.join(0, "d")
	w.run(2 * time.Second)
	w.wantStatus("cart", Holding, "d joined")
	w.do(&fsm.SetHealth{Incarnation: w.incarnation("d"), Kind: "cart", Health: placement.Unhealthy})
	w.run(20 * time.Second)
	w.wantStatus("cart", Even, "d to become healthy")
	w.do(&fsm.SetHealth{Incarnation: w.incarnation("d"), Kind: "cart", Health: placement.Healthy}, &fsm.Leave{Incarnation: w.incarnation("c")})
	w.run(2 * time.Second)
	w.wantStatus("cart", Holding, "c ended")
}
