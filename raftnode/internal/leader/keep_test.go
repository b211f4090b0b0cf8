package leader

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/orders"
	"github.com/berth/berth/raftnode/internal/leader/starter"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// begunKeeping returns a tenure that starts with n kept identities and no member.
func begunKeeping(t *testing.T, n int) (*state, *Driver) {
	return begun(t, func(s *state) {
		s.do(&fsm.RegisterServer{Server: snapshot.Server{Name: "s1", Incarnation: "x", FeatureLevel: fsm.LifecycleLevel}})
		s.do(&fsm.SetFeatureLevel{Level: fsm.LifecycleLevel})
		inc := s.join("first")
		for i := range n {
			s.do(&fsm.Place{Identity: id(i), Keep: true})
		}
		s.do(&fsm.Leave{Incarnation: inc})
	})
}

// keepFor runs the keeper's steps for a while, and calls after following each.
func (s *state) keepFor(d *Driver, duration time.Duration, after func()) {
	for range duration / clockTick {
		d.keepStep(s.t.Context())
		if after != nil {
			after()
		}
		s.now = s.now.Add(clockTick)
	}
}

func TestKeeper_ProposesNothingWhileWaiting(t *testing.T) {
	s, d := begunKeeping(t, 2)
	expect := func(when string, proposals, placed int) {
		t.Helper()
		s.keepFor(d, time.Second, nil)
		if _, pending := s.view.Count(); s.asked != proposals || pending != placed {
			t.Fatalf("%s: %d proposals and %d placements, want %d and %d", when, s.asked, pending, proposals, placed)
		}
	}
	expect("without a member", 0, 0)
	s.do(&fsm.SetKind{Kind: "file", Settings: placement.KindSettings{MinMembers: 2, MemberCapacity: 1}})
	s.join("a")
	expect("below the minimum", 0, 0)
	s.do(&fsm.SetKind{Kind: "file", Settings: placement.KindSettings{MinMembers: 1}})
	expect("with room for one", 1, 1)
	blocked := snapshot.Subject{Identity: id(1)}
	if e, _ := s.view.Lookup(id(1)); e.Owner != 0 {
		blocked.Identity = id(0)
	}
	s.do(&fsm.Block{Subject: blocked})
	s.join("b")
	expect("while blocked", 1, 1)
	s.do(&fsm.Unblock{Subject: blocked})
	expect("at last", 2, 2)
}

func TestKeeper_BacksOff(t *testing.T) {
	s, d := begunKeeping(t, 1)
	inc := s.join("a")
	var times []time.Duration
	begin := s.now
	release := func() {
		if e, _ := s.view.Lookup(id(0)); e.Owner != 0 {
			times = append(times, s.now.Sub(begin))
			s.do(&fsm.Release{Identity: id(0), Incarnation: inc, Epoch: e.Epoch})
		}
	}
	s.keepFor(d, 40*time.Second, release)
	const ms = time.Millisecond
	if want := []time.Duration{0, 300 * ms, 800 * ms, 1800 * ms, 3800 * ms, 7800 * ms, 15800 * ms, 25800 * ms, 35800 * ms}; !slices.Equal(times, want) {
		t.Errorf("placed at %v, want %v", times, want)
	}
	s.keepFor(d, starter.DelayMax, nil)
	e, _ := s.view.Lookup(id(0))
	s.do(&fsm.Confirm{Identity: id(0), Incarnation: inc, Epoch: e.Epoch})
	s.keepFor(d, starter.DelayReset, nil)
	release()
	s.apply(fsm.AppendEntry(nil, fsm.Batch{Term: 1, Barrier: s.index}, nil))
	times, begin = nil, s.now
	s.keepFor(d, 500*ms, release)
	if !slices.Equal(times, []time.Duration{0, 300 * ms}) {
		t.Errorf("after a stable period: placed at %v, want 0s and 300ms", times)
	}
}

func TestKeeper_RetriesFailedProposal(t *testing.T) {
	s, d := begunKeeping(t, 1)
	s.join("a")
	s.refuse = errors.New("queue full")
	s.keepFor(d, clockTick, nil)
	s.refuse = nil
	s.keepFor(d, time.Second, nil)
	if s.asked != 2 {
		t.Errorf("got %d proposals, want 2", s.asked)
	}
	if _, pending := s.view.Count(); pending != 1 {
		t.Errorf("got %d placements, want 1", pending)
	}
}

// The members load from one database, which runs a limited number of loads concurrently, in order.
func TestKeeper_PacesByKind(t *testing.T) {
	for name, tt := range map[string]struct {
		n, slots     int
		load, within time.Duration
		emptyEvery   int // every so many identities need no load
	}{
		"no load":        {keepScan + 500, 1 << 20, 0, 2 * time.Second, 0},
		"busy database":  {500, 10, 200 * time.Millisecond, 12 * time.Second, 0},
		"slow database":  {100, 3, 200 * time.Millisecond, 8 * time.Second, 0},
		"long, parallel": {900, 1 << 20, 2500 * time.Millisecond, 14 * time.Second, 0},
		"long and empty": {300, 1 << 20, 2 * time.Second, 22 * time.Second, 10},
	} {
		t.Run(name, func(t *testing.T) {
			s, d := begunKeeping(t, tt.n)
			for i := range 8 {
				s.join(fmt.Sprint("m", i))
			}
			var ends []lease.Instant // of each load, in order
			loaded, timeouts := map[placement.Epoch]lease.Instant{}, 0
			s.keepFor(d, tt.within, func() {
				var confirms []fsm.Body
				for p := range s.view.Open() {
					if _, ok := loaded[p.Entry.Epoch]; !ok && tt.emptyEvery > 0 && len(loaded)%tt.emptyEvery == 0 {
						loaded[p.Entry.Epoch] = s.now
					} else if !ok {
						begin := s.now
						if len(ends) >= tt.slots {
							begin = max(begin, ends[len(ends)-tt.slots])
						}
						ends = append(ends, begin.Add(tt.load))
						loaded[p.Entry.Epoch] = begin.Add(tt.load)
						if begin.Add(tt.load) > s.now.Add(activate) {
							timeouts++
						}
					}
					if loaded[p.Entry.Epoch] <= s.now {
						confirms = append(confirms, &fsm.Confirm{Identity: p.Identity, Incarnation: p.Entry.Owner, Epoch: p.Entry.Epoch})
					}
				}
				s.doAll(len(confirms), func(i int) fsm.Body { return confirms[i] })
			})
			if settled, _ := s.view.Count(); settled != tt.n || timeouts > 0 {
				t.Errorf("got %d settled and %d loads that outlast the timeout, want %d and 0", settled, timeouts, tt.n)
			}
		})
	}
}

// Identities that hang in every start take no slot from the others.
func TestKeeper_FailingHoldUpNoOthers(t *testing.T) {
	const hanging = 2 * starter.WindowStart
	s, d := begunKeeping(t, hanging)
	inc := s.join("a")
	s.keepFor(d, 10*time.Second, func() {
		open := slices.Collect(s.view.Open())
		s.doAll(len(open), func(i int) fsm.Body { return &fsm.Fail{Identity: open[i].Identity, Epoch: open[i].Entry.Epoch} })
	})
	s.keepFor(d, starter.DelayMax, nil)
	good := id(hanging)
	s.do(&fsm.Release{Identity: good, Incarnation: inc, Epoch: s.do(&fsm.Place{Identity: good, Keep: true}).Entry.Epoch})
	s.keepFor(d, clockTick, nil)
	if e, _ := s.view.Lookup(good); e.Phase != placement.Pending {
		t.Errorf("got phase %v, want pending", e.Phase)
	}
}

// Starts that fill the window free it at their first timeout, although they are still pending.
func TestKeeper_TimeoutFreesWindow(t *testing.T) {
	s, d := begunKeeping(t, starter.WindowStart+1)
	s.join("a")
	for _, want := range []int{starter.WindowStart, starter.WindowStart + 1} {
		s.keepFor(d, activate, nil)
		if _, pending := s.view.Count(); pending != want {
			t.Errorf("got %d placements, want %d", pending, want)
		}
	}
}

// The owner of a placement that is older than its record is notified once per session.
func TestKeeper_NotifiesOwner(t *testing.T) {
	s, d := begunKeeping(t, 0)
	inc := s.join("a")
	older := s.do(&fsm.Place{Identity: id(1)}).Entry.Epoch
	s.do(&fsm.Confirm{Identity: id(1), Incarnation: inc, Epoch: older})
	s.do(&fsm.Place{Identity: id(1), Keep: true})
	s.do(&fsm.Confirm{Identity: id(2), Incarnation: inc, Epoch: s.do(&fsm.Place{Identity: id(2), Keep: true}).Entry.Epoch})
	s.feed(d)
	for range 2 {
		session, err := d.Attach(inc)
		if err != nil {
			t.Fatal(err)
		}
		s.keepFor(d, time.Second, nil)
		if got, want := queued(t, session), []orders.Order{{Identity: id(1), Epoch: older}}; !slices.Equal(got, want) {
			t.Errorf("orders %v, want %v", got, want)
		}
	}
}

func TestKeeper_NoBackoffAfterLeave(t *testing.T) {
	s, d := begunKeeping(t, 1)
	for leaves := range 8 {
		inc := s.join("a")
		s.keepFor(d, 2*clockTick, nil)
		e, _ := s.view.Lookup(id(0))
		if e.Owner != inc {
			t.Fatalf("after %d leaves: got the owner %d, want %d", leaves, e.Owner, inc)
		}
		s.do(&fsm.Confirm{Identity: id(0), Incarnation: inc, Epoch: e.Epoch})
		s.keepFor(d, time.Second, nil)
		s.do(&fsm.Leave{Incarnation: inc})
		s.apply(fsm.AppendEntry(nil, fsm.Batch{Term: 1, Barrier: s.index}, nil))
	}
}
