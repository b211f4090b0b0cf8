package rebalance

import (
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

func TestBalancer_Weights(t *testing.T) {
	for _, strategy := range placement.StrategyNames() {
		t.Run(strategy, func(t *testing.T) {
			w := newWorld(t, "cart")
			w.do(&fsm.SetKind{Kind: "cart", Settings: placement.KindSettings{Strategy: strategy}})
			w.join(100, "a")
			w.place("cart", 1000)
			w.place("room", 100)
			w.join(300, "b")
			w.wantNoMoves(14*time.Second, "within the hold-back time")
			if n := w.run(15 * time.Second); n > 750 || n != w.owned("b", "cart") || w.owned("a", "room") != 100 {
				t.Errorf("%d moves gave b %d carts and %d rooms, want at most 750 moves, all of carts to b", n, w.owned("b", "cart"), w.owned("b", "room"))
			}
			w.wantOwned("a", 250, 262)
			w.wantNoMoves(time.Minute, "once it is even")
			if s := w.balancer.Status(); s.Arrived != s.Started || s.Failed != 0 || s.Moving != 0 || s.Kinds[0].State != Even {
				t.Errorf("got status %+v, want it even with all moves arrived", s)
			}
		})
	}
}

// Between half of the tolerance and all of it, a round does not start. Nor does it for a brief
// imbalance.
func TestBalancer_Hysteresis(t *testing.T) {
	w := newWorld(t, "cart")
	w.join(0, "a", "b")
	w.do(&fsm.SetKind{Kind: "cart", Settings: placement.KindSettings{Strategy: "least-loaded"}})
	w.place("cart", 1000)
	w.do(&fsm.SetKind{Kind: "cart", Settings: placement.KindSettings{Strategy: "prefer-local"}})
	add := func(to placement.MemberID, from, n int) {
		for i := range n {
			w.do(&fsm.Place{Identity: placement.Identity{Kind: "cart", Key: strings.Repeat("x", from+i+1)}, Near: placement.Near{Member: to}})
		}
	}
	add("a", 0, 90)
	w.wantNoMoves(time.Minute, "at 8% from the share")
	add("a", 90, 50)
	w.wantNoMoves(10*time.Second, "right after it became uneven")
	add("b", 140, 50)
	w.wantNoMoves(time.Minute, "after a brief imbalance")
	add("a", 190, 50)
	w.run(time.Minute)
	w.wantOwned("a", 620, 651)
}

func TestBalancer_Budget(t *testing.T) {
	w := newWorld(t, "cart", "room")
	w.join(0, "a")
	w.place("cart", 1000)
	w.place("room", 1000)
	w.join(0, "b")
	w.do(&fsm.SetRebalancer{Settings: placement.RebalancerSettings{Rate: 20, AtOnce: 30, HoldBackMs: 100}})
	if n := w.run(10 * time.Second); n < 190 || n > 205 || w.owned("b", "cart") < 80 || w.owned("b", "room") < 80 {
		t.Errorf("got %d moves in 10 s, of %d carts and %d rooms; want about 200, and at least 80 of each", n, w.owned("b", "cart"), w.owned("b", "room"))
	}
	for _, w.stuck = range []placement.MemberID{"a", "b"} { // it does not release, or does not confirm
		if n := w.run(time.Minute); n > 30 || w.balancer.Status().Moving > 30 || w.balancer.Status().Moving < 20 {
			t.Errorf("got %d moves while %s is stuck, %d in progress; want at most 30, and 20 to 30", n, w.stuck, w.balancer.Status().Moving)
		}
		w.stuck = ""
		w.run(time.Second)
	}
}

func TestBalancer_Holds(t *testing.T) {
	for waitsFor, hold := range map[string]func(w *world, on bool){
		"resume": func(w *world, on bool) {
			w.do(&fsm.SetRebalancer{Settings: placement.RebalancerSettings{Paused: on}, Resume: !on})
		},
		"a to drain": func(w *world, on bool) { w.do(&fsm.Drain{Incarnation: w.incarnation("a"), Off: !on}) },
		"c to connect": func(w *world, on bool) {
			w.away = ""
			if on {
				w.away = "c"
			}
		},
	} {
		t.Run(waitsFor, func(t *testing.T) {
			w := uneven(t)
			if w.run(17*time.Second) == 0 {
				t.Fatal("no round has started")
			}
			w.join(0, "d") // so that the kind is uneven even without a
			hold(w, true)
			w.wantNoMoves(time.Minute, "while it must hold")
			settled, _ := w.view.Count()
			if s := w.balancer.Status(); settled != 900 || s.Kinds[0].State != Holding || !strings.Contains(s.Kinds[0].WaitsFor, waitsFor) {
				t.Errorf("got %d settled and status %+v, want 900 and a hold for %q", settled, s, waitsFor)
			}
			hold(w, false)
			w.run(time.Minute)
			w.wantOwned("d", 214, 225)
		})
	}
}

func TestBalancer_ExcludedMember(t *testing.T) {
	for name, exclude := range map[string]func(*world){
		"unhealthy": func(w *world) {
			w.do(&fsm.SetHealth{Incarnation: w.incarnation("c"), Kind: "cart", Health: placement.Unhealthy})
		},
		"draining": func(w *world) { w.do(&fsm.Drain{Incarnation: w.incarnation("c")}) },
		"cordoned": func(w *world) { w.do(&fsm.Cordon{Incarnation: w.incarnation("c")}) },
		"blocked":  func(w *world) { w.do(&fsm.Block{Subject: snapshot.Subject{Member: "c"}}) },
	} {
		t.Run(name, func(t *testing.T) {
			w := uneven(t)
			exclude(w)
			if n := w.run(time.Minute); n != w.owned("b", "cart") {
				t.Errorf("got %d moves, %d of them to b; want all", n, w.owned("b", "cart"))
			}
			w.wantOwned("b", 428, 450)
		})
	}
}

// A new balancer completes the moves of the previous one, except one that a client has canceled.
func TestBalancer_NextLeader(t *testing.T) {
	w := uneven(t)
	w.run(17 * time.Second)
	if w.view.MoveCount() < 2 {
		t.Fatal("too few moves are in progress")
	}
	removed := w.moves[len(w.moves)-1].Identity
	w.do(&fsm.Evict{Identity: removed})
	w.balancer = New(ttl)
	w.wantNoMoves(10*time.Second, "right after the leader changed")
	e, _ := w.view.Lookup(removed)
	if settled, _ := w.view.Count(); settled != 899 || e.Phase != placement.Absent || w.view.MoveCount() != 0 {
		t.Errorf("got %d settled, %d moves and the evicted identity %v; want 899, 0 and absent", settled, w.view.MoveCount(), e.Phase)
	}
	w.run(time.Minute)
	w.wantOwned("a", 299, 315)
}

func TestBalancer_FailingTarget(t *testing.T) {
	w := newWorld(t, "cart")
	w.join(0, "a")
	w.place("cart", 3000)
	w.join(0, "b")
	w.refusing = "b"
	if n := w.run(10 * time.Minute); n == 0 || n > 400 || !strings.Contains(w.balancer.Status().Kinds[0].WaitsFor, "backoff") {
		t.Errorf("got %d moves in 10 min and status %+v, want 1 to 400 and a backoff", n, w.balancer.Status())
	}
	w.wantOwned("a", 3000, 3000)
	w.refusing = ""
	w.do(&fsm.Leave{Incarnation: w.incarnation("b")})
	w.join(0, "b")
	w.run(time.Minute)
	w.wantOwned("b", 1425, 1500)
}

// Failures add up over rounds, each of which is too short to be abandoned.
func TestBalancer_FailingShortRounds(t *testing.T) {
	w := newWorld(t, "cart")
	w.join(0, "a")
	w.place("cart", 10)
	w.join(0, "b")
	w.refusing = "b"
	rounds := map[*round]bool{}
	for waited := time.Duration(0); waited == 0 || !strings.Contains(w.balancer.Status().Kinds[0].WaitsFor, "moves failed"); waited += tick {
		if waited > 5*time.Minute {
			t.Fatalf("got no backoff after %d moves in %d rounds, want one after %d failures", len(w.moves), len(rounds), creditMax)
		}
		w.run(tick)
		if r := w.balancer.kinds[0].round; r != nil {
			rounds[r] = true
		}
	}
	if failed := w.balancer.Status().Failed; len(rounds) != 4 || failed != creditMax {
		t.Errorf("backed off after %d failures in %d rounds, want %d in 4", failed, len(rounds), creditMax)
	}
	w.run(20 * time.Minute)
	if n := w.run(20 * time.Minute); n == 0 || n > 2*creditMax {
		t.Errorf("got %d moves in 20 min once the backoff has grown, want 1 to %d", n, 2*creditMax)
	}
}

// A small kind is found in an index that is larger than scanMax.
func TestBalancer_SparseKind(t *testing.T) {
	w := newWorld(t, "cart")
	w.do(&fsm.SetKind{Kind: "room", Settings: placement.KindSettings{Settle: placement.SettleOnPlace}})
	w.join(0, "a")
	w.place("room", 3*scanMax)
	w.place("cart", 10)
	k := &kind{}
	k.status.Name = "cart"
	k.status.Members = []MemberStatus{{Member: w.view.Roster.Find("a"), Owned: 10}}
	if got := len(new(round).search(&Input{View: w.view}, k, 10)); got != 10 {
		t.Errorf("one search found %d candidates for 10 moves, want 10", got)
	}
	w.join(0, "b")
	w.run(20 * time.Second)
	w.wantOwned("b", 4, 5)
	// Reading a placement allocates its key.
	if n := testing.AllocsPerRun(1, w.step); n > 100 {
		t.Errorf("a step on an even view makes %v allocations, want at most 100", n)
	}
}
