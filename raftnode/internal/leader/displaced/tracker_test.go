package displaced

import (
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

var (
	cart = placement.Identity{Kind: "cart", Key: "1"} // balanced
	room = placement.Identity{Kind: "room", Key: "1"} // not balanced
)

// fixture is a tracker that follows a real state machine, in which one member owns cart and room.
type fixture struct {
	Tracker
	t       *testing.T
	machine *fsm.Machine
	owner   placement.Incarnation
	leaving bool // the owner has announced that
	now     lease.Instant
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, machine: fsm.New(snapshot.Empty())}
	f.machine.Observed = true
	if _, err := f.machine.Apply(1, 1, fsm.EncodeStart(fsm.Start{ClusterID: "c"})); err != nil {
		t.Fatal(err)
	}
	f.do(&fsm.RegisterServer{Server: snapshot.Server{Name: "s1", Incarnation: "x", FeatureLevel: fsm.BalanceLevel}})
	f.do(&fsm.SetFeatureLevel{Level: fsm.BalanceLevel})
	f.do(&fsm.SetKind{Kind: "cart", Settings: placement.KindSettings{Strategy: "balanced"}})
	f.owner = f.join("m1")
	f.settle(cart)
	f.settle(room)
	f.join("m2")
	return f
}

func (f *fixture) do(body fsm.Body) fsm.Result {
	f.t.Helper()
	command, err := fsm.Encode(fsm.Command{Body: body})
	if err != nil {
		f.t.Fatal(err)
	}
	before := f.machine.Publish()
	out, err := f.machine.Apply(before.Index+1, 1, fsm.AppendEntry(nil, fsm.Batch{Term: 1, Barrier: before.Index}, [][]byte{command}))
	if err != nil || out.Results[0].Verdict != placement.Done {
		f.t.Fatalf("%T: got %+v, %v, want Done", body, out, err)
	}
	f.Observe(before, out.Changes)
	return out.Results[0]
}

func (f *fixture) join(name placement.MemberID) placement.Incarnation {
	return f.do(&fsm.Join{Member: placement.Member{ID: name, Address: "h:1", Kinds: []string{"cart", "room"}}}).Incarnation
}

func (f *fixture) settle(id placement.Identity) {
	e := f.do(&fsm.Place{Identity: id}).Entry
	f.do(&fsm.Confirm{Identity: id, Incarnation: e.Owner, Epoch: e.Epoch})
}

func (f *fixture) release() {
	for _, id := range []placement.Identity{cart, room} {
		e, _ := f.machine.Publish().Lookup(id)
		release := &fsm.Release{Identity: id, Incarnation: e.Owner, Epoch: e.Epoch}
		f.Releasing(f.machine.Publish(), release, f.leaving)
		f.do(&fsm.Evict{Identity: id, Drain: true}) // the leader's own drain may come between
		f.do(release)
	}
}

func (f *fixture) stepAfter(d time.Duration) {
	f.now = f.now.Add(d)
	f.Step(f.t.Context(), f.machine.Publish, f.now)
}

func (f *fixture) want(displaced bool, when string) {
	f.t.Helper()
	if f.Has(cart) != displaced || f.Active() != displaced || f.Has(room) {
		f.t.Errorf("%s: got cart %t, active %t, room %t; want %t, %[5]t, false", when, f.Has(cart), f.Active(), f.Has(room), displaced)
	}
}

func TestTracker_Causes(t *testing.T) {
	for name, cause := range map[string]func(*fixture){
		"died":     func(f *fixture) { f.do(&fsm.Expire{Incarnation: f.owner}) },
		"left":     func(f *fixture) { f.do(&fsm.Leave{Incarnation: f.owner}) },
		"drained":  func(f *fixture) { f.do(&fsm.Drain{Incarnation: f.owner}); f.release() },
		"leaving":  func(f *fixture) { f.leaving = true; f.release() },
		"cordoned": func(f *fixture) { f.do(&fsm.Cordon{Incarnation: f.owner}); f.release() },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			cause(f)
			f.want(true, "at once")
			f.stepAfter(time.Second)
			f.want(true, "after a step")
			f.settle(cart)
			f.stepAfter(time.Second)
			f.want(false, "once it has an owner")
		})
	}
}

func TestTracker_IdleIdentityIsNew(t *testing.T) {
	f := newFixture(t)
	f.release()
	f.want(false, "after a live member's release")
}

func TestTracker_PlacedBeforeScan(t *testing.T) {
	f := newFixture(t)
	f.do(&fsm.Expire{Incarnation: f.owner})
	f.settle(cart)
	f.stepAfter(time.Second)
	f.want(false, "after the scan")
}

func TestTracker_Forgets(t *testing.T) {
	f := newFixture(t)
	f.do(&fsm.Expire{Incarnation: f.owner})
	f.stepAfter(time.Second)
	f.stepAfter(retention)
	f.want(true, "after one retention")
	f.stepAfter(retention)
	f.want(false, "after two")
}

func TestRecentSet_MemoryLimit(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	id := func(i int) placement.Identity { return placement.Identity{Kind: "cart", Key: strconv.Itoa(i)} }
	before := heap()
	var s recentSet
	for i := range 3 * halfMax {
		s.add(id(i))
	}
	if got := heap() - before; got > 20e6 {
		t.Errorf("a full set takes %d bytes, want at most 20 MB", got)
	}
	if s.len() != 2*halfMax || s.has(id(halfMax-1)) || !s.has(id(halfMax)) {
		t.Errorf("got %d identities, want exactly the newest %d", s.len(), 2*halfMax)
	}
}

// One empty member replaces one leaver, whether that drains or dies. A join makes room again.
func TestTracker_Wave(t *testing.T) {
	for name, leave := range map[string]func(*fixture, placement.Identity){
		"died": func(f *fixture, id placement.Identity) {
			e, _ := f.machine.Publish().Lookup(id)
			f.do(&fsm.Expire{Incarnation: e.Owner})
		},
		"drained": func(f *fixture, id placement.Identity) {
			e, _ := f.machine.Publish().Lookup(id)
			f.do(&fsm.Drain{Incarnation: e.Owner})
			f.Releasing(f.machine.Publish(), &fsm.Release{Identity: id, Incarnation: e.Owner, Epoch: e.Epoch}, false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			second, third := placement.Identity{Kind: "cart", Key: "2"}, placement.Identity{Kind: "cart", Key: "3"}
			// The cordons give m1, m2 and m3 one identity each.
			f.do(&fsm.Cordon{Incarnation: f.owner})
			f.settle(second)
			f.do(&fsm.Cordon{Incarnation: f.machine.Publish().Roster.Find("m2").Incarnation})
			f.join("m3")
			f.settle(third)
			f.join("m4")

			leave(f, cart)
			leave(f, second)
			f.join("m5")
			leave(f, third)
			for _, when := range []string{"at once", "after a step"} {
				if !f.Has(cart) || f.Has(second) || !f.Has(third) {
					t.Errorf("%s: got displaced %t, %t, %t, want true, false, true", when, f.Has(cart), f.Has(second), f.Has(third))
				}
				f.stepAfter(time.Second)
			}
		})
	}
}
