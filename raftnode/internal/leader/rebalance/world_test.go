package rebalance

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

const (
	ttl  = 5 * time.Second
	tick = 100 * time.Millisecond
)

// world runs a Balancer against a real state machine, with members that obey within one tick.
type world struct {
	t        *testing.T
	machine  *fsm.Machine
	view     *snapshot.View
	balancer *Balancer
	now      lease.Instant
	nextStep lease.Instant
	idleWait time.Duration        // the least time between steps while nothing moves
	open     []placement.Identity // identities whose owner may have to act
	placed   int
	hosted   []string    // the kinds of each member
	moves    []*fsm.Move // all that the balancer has returned

	load                  func(*placement.Member) (figure float64, ok bool)
	keepalive             func() // if set, it is called four times per TTL
	away, refusing, stuck placement.MemberID
	stuckKind             string
}

func newWorld(t *testing.T, kinds ...string) *world {
	w := &world{t: t, machine: fsm.New(snapshot.Empty()), view: snapshot.Empty(), balancer: New(ttl), now: lease.Instant(time.Hour)}
	w.hosted = slices.Compact(slices.Sorted(slices.Values(append([]string{"cart", "room"}, kinds...))))
	w.apply(fsm.EncodeStart(fsm.Start{Server: "s1", ClusterID: "c", Seed: 1, Time: 1}))
	w.do(&fsm.RegisterServer{Server: snapshot.Server{Name: "s1", Incarnation: "i", FeatureLevel: fsm.FeatureLevel}}, &fsm.SetFeatureLevel{Level: fsm.FeatureLevel})
	for _, kind := range kinds {
		w.do(&fsm.SetKind{Kind: kind, Settings: placement.KindSettings{Rebalance: true}})
	}
	return w
}

func (w *world) apply(entry []byte) {
	if _, err := w.machine.Apply(w.view.Index+1, 1, entry); err != nil {
		w.t.Fatal(err)
	}
	w.view = w.machine.Publish()
}

// do applies commands, and completes the removals of earlier ones.
func (w *world) do(bodies ...fsm.Body) {
	for chunk := range slices.Chunk(bodies, placement.BatchCommandsMax) {
		var commands [][]byte
		for _, body := range chunk {
			c, err := fsm.Encode(fsm.Command{Body: body})
			if err != nil {
				w.t.Fatal(err)
			}
			commands = append(commands, c)
			switch c := body.(type) {
			case *fsm.Place:
				w.open = append(w.open, c.Identity)
			case *fsm.Move:
				w.open = append(w.open, c.Identity)
			}
		}
		w.apply(fsm.AppendEntry(nil, fsm.Batch{Term: 1}, commands))
		w.apply(fsm.AppendEntry(nil, fsm.Batch{Term: 1, Barrier: w.view.Index}, nil))
	}
}

func (w *world) join(weight uint32, names ...placement.MemberID) {
	for _, name := range names {
		w.do(&fsm.Join{Member: placement.Member{ID: name, Address: "h:1", Kinds: w.hosted, Weight: weight}})
	}
}

func (w *world) incarnation(name placement.MemberID) placement.Incarnation {
	return w.view.Roster.Find(name).Incarnation
}

// place places n new identities.
func (w *world) place(kind string, n int) {
	var list []fsm.Body
	for range n {
		w.placed++
		list = append(list, &fsm.Place{Identity: placement.Identity{Kind: kind, Key: fmt.Sprint(w.placed)}})
	}
	w.do(list...)
	w.obey()
}

// obey makes the members confirm and release what they have to.
func (w *world) obey() {
	var list []fsm.Body
	w.open = slices.DeleteFunc(w.open, func(id placement.Identity) bool {
		switch e, owner := w.view.Lookup(id); {
		case owner == nil:
		case owner.ID == w.stuck || id.Kind == w.stuckKind:
			return false
		case e.Phase == placement.Pending && owner.ID == w.refusing:
			list = append(list, &fsm.Fail{Identity: id, Epoch: e.Epoch, Failure: placement.Failure{Code: placement.FailureRefused}})
			return false
		case e.Phase == placement.Pending:
			list = append(list, &fsm.Confirm{Identity: id, Incarnation: e.Owner, Epoch: e.Epoch})
		case e.Draining:
			list = append(list, &fsm.Release{Identity: id, Incarnation: e.Owner, Epoch: e.Epoch})
		}
		return true
	})
	w.do(list...)
}

// run lets time pass, and returns the number of moves that were started.
func (w *world) run(d time.Duration) int {
	before := len(w.moves)
	for range d / tick {
		w.now = w.now.Add(tick)
		if w.load != nil && time.Duration(w.now)%(ttl/4) < tick {
			for _, m := range w.view.Roster.All() {
				if figure, ok := w.load(m); ok {
					w.balancer.Report(Report{m.Incarnation, w.now, figure, w.view.MemberLoad(m.Incarnation).Settled})
				}
			}
		}
		if w.keepalive != nil && time.Duration(w.now)%(ttl/4) < tick {
			w.keepalive()
		}
		if w.now >= w.nextStep {
			w.step()
		}
		w.obey()
	}
	return len(w.moves) - before
}

func (w *world) step() {
	commands, wait := w.balancer.Step(Input{
		View: w.view, Now: w.now,
		Connected: func(inc placement.Incarnation) bool { return w.view.Incarnation(inc).ID != w.away },
	})
	if wait > 0 {
		wait = max(wait, w.idleWait)
	}
	w.nextStep = w.now.Add(wait)
	for _, c := range commands {
		if m, ok := c.(*fsm.Move); ok {
			w.moves = append(w.moves, m)
		}
	}
	w.do(commands...)
}

func (w *world) owned(name placement.MemberID, kind string) int {
	return int(w.view.MemberKindLoad(w.incarnation(name), kind))
}

// wantOwned checks that a member owns low to high carts.
func (w *world) wantOwned(name placement.MemberID, low, high int) {
	w.t.Helper()
	if n := w.owned(name, "cart"); n < low || n > high {
		w.t.Errorf("%s owns %d, want %d to %d; %+v", name, n, low, high, w.balancer.Status())
	}
}

func (w *world) wantNoMoves(d time.Duration, when string) {
	w.t.Helper()
	if n := w.run(d); n != 0 {
		w.t.Errorf("got %d moves %s, want 0", n, when)
	}
}

// uneven returns a world in which a owns 900 carts, and b and c have just joined.
func uneven(t *testing.T) *world {
	w := newWorld(t, "cart")
	w.join(0, "a")
	w.place("cart", 900)
	w.join(0, "b", "c")
	return w
}

// even returns a world in which a, b and c own about 1,000 carts each.
func even(t *testing.T) *world {
	w := newWorld(t, "cart")
	w.join(0, "a", "b", "c")
	w.place("cart", 3000)
	return w
}
