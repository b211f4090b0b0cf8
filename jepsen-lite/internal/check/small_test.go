package check

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/checktest"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
	"github.com/berth/berth/placement"
)

// small builds a history of a few events for one test case.
type small struct {
	events []history.Event
	ops    uint64
	bounds history.Bounds
	work   []string
}

func (s *small) add(at int64, e history.Event) {
	e.At = at
	s.events = append(s.events, e)
}

// op adds a successful operation.
func (s *small) op(begin, end int64, c history.Call, a history.Answer) {
	s.ops++
	c.Op, a.Op, c.Client = s.ops, s.ops, cmp.Or(c.Client, "c")
	s.add(begin, history.Event{Invoke: &c})
	s.add(end, history.Event{OK: &a})
}

// result runs one checker on the history.
func (s *small) result(t *testing.T, checker string, o Options) Result {
	t.Helper()
	events := append([]history.Event{{Run: &history.Run{Format: history.Format, Scenario: "small", Servers: []string{"s1"}, Bounds: s.bounds, Workload: s.work}}}, s.events...)
	slices.SortStableFunc(events, func(a, b history.Event) int { return cmp.Compare(a.At, b.At) })
	events = append(events, history.Event{At: events[len(events)-1].At, End: &history.End{}})
	h, err := history.FromEvents(events)
	if err != nil {
		t.Fatal(err)
	}
	o.Only = []string{checker}
	r := Run(h, o)
	return r.Checkers[len(r.Checkers)-1]
}

// epochAt returns the epoch of a placement created at a log index.
func epochAt(index uint64) uint64 { return uint64(placement.MakeEpoch(0, index, 0)) }

// settledAt returns a result in which m1 owns the identity under the epoch created at a log index.
func settledAt(index uint64, created bool) history.Answer {
	return history.Answer{Phase: history.Settled, Member: "m1", Epoch: epochAt(index), Created: created, Read: &history.Proof{Server: "s1", Index: index + 1}}
}

func absentAt(index uint64) history.Answer {
	return history.Answer{Phase: history.Absent, Read: &history.Proof{Server: "s1", Index: index}}
}

// Results in old histories have no term.
func TestPositions_IdleWithoutTerms(t *testing.T) {
	var s small
	s.op(1, 2, history.Call{F: history.Lookup, Identity: "cart/1"}, absentAt(5))
	h, err := history.FromEvents(append([]history.Event{{Run: &history.Run{Format: 1, Scenario: "small"}}}, s.events...))
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range Run(h, Options{Log: &replay.Timeline{First: 1, Last: 9, Terms: []replay.Position{{Index: 1, Term: 1}, {Index: 9, Term: 1}}}}).Checkers {
		if r.Checker == "positions" && r.Valid != Idle {
			t.Errorf("positions = %s (%s), want idle", r.Valid, r.Why)
		}
	}
}

// Events from before a placement was created, or from after the final read, do not excuse its loss.
func TestDurable_IgnoresUnrelatedEvents(t *testing.T) {
	call := history.Call{F: history.Place, Identity: "cart/1"}
	for name, before := range map[string]func(s *small){
		"nothing happened": func(*small) {},
		"its owner ends in the teardown": func(s *small) {
			s.add(2000, history.Event{Hold: &history.Hold{Identity: "cart/1", Member: "m1", Epoch: epochAt(20), From: 210, To: 2000, Ended: true, Why: "left"}})
		},
		"an earlier placement was removed": func(s *small) {
			s.op(1, 2, call, settledAt(5, true))
			removed := absentAt(8)
			removed.Epoch = epochAt(5)
			s.op(3, 4, history.Call{F: history.Remove, Identity: "cart/1"}, removed)
		},
		"its member was killed earlier": func(s *small) {
			s.add(1, history.Event{Fault: &history.Fault{Fault: 1, Kind: "kill", Targets: []string{"m1"}}})
			s.add(2, history.Event{Fault: &history.Fault{Fault: 1, Kind: "kill", Targets: []string{"m1"}, Ends: true}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := &small{}
			before(s)
			s.op(100, 200, call, settledAt(20, true))
			s.op(1000, 1100, history.Call{F: history.Lookup, Identity: "cart/1", Server: "s1", Final: true}, absentAt(50))
			if r := s.result(t, "durable", Options{}); r.Valid != False {
				t.Errorf("durable = %s (%s), want false", r.Valid, r.Why)
			}
		})
	}
}

// A Remove that found nothing has removed nothing, so the placement must still exist. A Remove that
// names an existing placement must not report that it found nothing.
func TestRemove_NotFoundRemovesNothing(t *testing.T) {
	for _, tt := range []struct {
		checker string
		epoch   uint64 // the epoch that the Remove names
		last    history.Answer
		want    Valid
	}{
		{"durable", epochAt(20), absentAt(50), False},
		{"durable", 0, absentAt(50), False},
		{"linearizable", 0, absentAt(50), False},
		{"order", epochAt(20), settledAt(20, false), False},
		{"linearizable", epochAt(20), settledAt(20, false), False},
		{"order", epochAt(10), settledAt(20, false), True},
		{"linearizable", epochAt(10), settledAt(20, false), True},
	} {
		s := &small{}
		s.op(100, 200, history.Call{F: history.Place, Identity: "cart/1"}, settledAt(20, true))
		s.op(300, 400, history.Call{F: history.Remove, Identity: "cart/1", Epoch: tt.epoch}, history.Answer{Phase: history.Absent, Reason: "NOT_PLACED"})
		s.op(1000, 1100, history.Call{F: history.Lookup, Identity: "cart/1", Server: "s1", Final: true}, tt.last)
		if r := s.result(t, tt.checker, Options{}); r.Valid != tt.want {
			t.Errorf("removal of epoch %d, final phase %s: %s = %s (%s), want %s", tt.epoch, tt.last.Phase, tt.checker, r.Valid, r.Why, tt.want)
		}
	}
}

// A call that only observed a placement does not know when it was created, so an earlier disruption
// of its member may have ended it.
func TestDurable_ObservedAfterMemberKill(t *testing.T) {
	s := &small{}
	s.add(1, history.Event{Fault: &history.Fault{Fault: 1, Kind: "kill", Targets: []string{"m1"}}})
	s.op(100, 200, history.Call{F: history.Lookup, Identity: "cart/1"}, settledAt(20, false))
	s.op(1000, 1100, history.Call{F: history.Lookup, Identity: "cart/1", Server: "s1", Final: true}, absentAt(50))
	if r := s.result(t, "durable", Options{}); r.Valid != True {
		t.Errorf("durable = %s (%s), want true", r.Valid, r.Why)
	}
}

// A fault is recorded after it has been injected. Its effects may be visible from the start of the
// injection, but no earlier.
func TestFault_CountsFromInjectionStart(t *testing.T) {
	place := history.Call{F: history.Place, Identity: "cart/1"}
	for _, tt := range []struct {
		checker string
		second  history.Answer
		took    int64
		want    Valid
	}{
		{"linearizable", settledAt(30, true), 700, True},
		{"linearizable", settledAt(30, true), 500, False},
		{"progress", settledAt(20, false), 700, True},
		{"progress", settledAt(20, false), 500, False},
	} {
		s := &small{bounds: history.Bounds{Gap: 150}}
		s.op(1, 50, place, settledAt(20, true))
		s.op(100, 200, place, settledAt(20, false))
		s.op(350, 400, place, tt.second)
		s.add(990, history.Event{Fault: &history.Fault{Fault: 2, Kind: "kill", Targets: []string{"s1"}, Took: 1}})
		s.add(1000, history.Event{Fault: &history.Fault{Fault: 1, Kind: "kill", Targets: []string{"m1"}, Took: tt.took}})
		if r := s.result(t, tt.checker, Options{}); r.Valid != tt.want {
			t.Errorf("fault started at %d: %s = %s (%s), want %s", 1000-tt.took, tt.checker, r.Valid, r.Why, tt.want)
		}
	}
}

// A lookup that returns a placement removed before its invocation is a violation, whether or not
// the Remove reported the epoch.
func TestOrder_ReadAfterRemoval(t *testing.T) {
	for _, epoch := range []uint64{epochAt(20), 0} {
		for _, checker := range []string{"order", "linearizable"} {
			s := &small{}
			s.op(100, 200, history.Call{F: history.Place, Identity: "cart/1"}, settledAt(20, true))
			removed := absentAt(30)
			removed.Epoch = epoch
			s.op(300, 400, history.Call{F: history.Remove, Identity: "cart/1"}, removed)
			s.op(500, 600, history.Call{F: history.Lookup, Identity: "cart/1"}, settledAt(20, false))
			if r := s.result(t, checker, Options{}); r.Valid != False {
				t.Errorf("removal of epoch %d: %s = %s, want false", epoch, checker, r.Valid)
			}
		}
	}
}

// Only one of two concurrent calls can have created a placement, even if no later operation
// observes it.
func TestOrder_TwoCreators(t *testing.T) {
	s := &small{}
	s.op(100, 200, history.Call{F: history.Place, Identity: "cart/1"}, settledAt(20, true))
	s.op(110, 210, history.Call{F: history.Place, Identity: "cart/1", Client: "d"}, settledAt(20, true))
	if r := s.result(t, "order", Options{}); r.Valid != False {
		t.Errorf("order = %s, want false", r.Valid)
	}
}

// A fenced resource hides decreasing tokens by rejecting the writes. The holds reveal them.
func TestLock_DecreasingTokens(t *testing.T) {
	s := &small{}
	for i, token := range []uint64{epochAt(50), epochAt(20)} {
		at := int64(100 * (i + 1))
		s.add(at+30, history.Event{Hold: &history.Hold{Lock: "gate", Member: fmt.Sprint("l", i), Epoch: token, From: at, To: at + 30, Ended: true, Why: "released"}})
	}
	if r := s.result(t, "lock", Options{}); r.Valid != False {
		t.Errorf("lock = %s, want false", r.Valid)
	}
}

// After healing, every process must be active again: a client by an operation, a member by a hold.
func TestProgress_IdleProcess(t *testing.T) {
	for _, idle := range []string{"", "a1", "m1", "l1"} {
		s := &small{bounds: history.Bounds{Progress: 1000}}
		for name, kind := range map[string]string{"s1": "server", "m1": "member", "l1": "client", "a1": "client", "a10": "client"} {
			s.add(1, history.Event{Process: &history.Process{Name: name, Kind: kind, What: history.ProcessStart}})
		}
		s.add(100, history.Event{Phase: &history.Phase{Name: history.PhaseHealed}})
		for _, name := range []string{"a1", "a10"} {
			if name != idle {
				s.op(200, 300, history.Call{Client: name + ".1.2", F: history.Lookup, Identity: "cart/1", Server: "s1"}, absentAt(5))
			}
		}
		for _, name := range []string{"m1", "l1"} {
			if name != idle {
				s.add(300, history.Event{Hold: &history.Hold{Identity: "cart/" + name, Member: name, Epoch: epochAt(7), From: 50, To: 300}})
			}
		}
		s.add(5000, history.Event{Phase: &history.Phase{Name: history.PhaseTeardown}})
		want := False
		if idle == "" {
			want = True
		}
		if r := s.result(t, "progress", Options{}); r.Valid != want || idle != "" && !strings.Contains(r.Why, "process "+idle+" ") {
			t.Errorf("without %q: progress = %s (%s), want %s", idle, r.Valid, r.Why, want)
		}
	}
}

// After healing, each goal must be reached itself. Reaching a similar goal is not enough.
func TestProgress_MissedGoal(t *testing.T) {
	for _, broken := range []string{"", "place", "remove", "holder of gate", "watch message from s1", "activation on demand"} {
		s := &small{bounds: history.Bounds{Progress: 1000}, work: []string{WorkOnDemand}}
		s.add(1, history.Event{Process: &history.Process{Name: "s2", Kind: "server", What: history.ProcessStart}})
		hold := func(h history.Hold) { s.add(h.To, history.Event{Hold: &h}) }
		hold(history.Hold{Lock: "gate", Member: "l1", Epoch: epochAt(2), From: 10, To: 50})
		hold(history.Hold{Identity: "note/1", Member: "m1", Epoch: epochAt(3), From: 10, To: 50})
		// an activation that started before healing
		hold(history.Hold{Identity: "note/1", Member: "m1", Epoch: epochAt(3), From: 150, To: 190})
		s.add(100, history.Event{Phase: &history.Phase{Name: history.PhaseHealed}})
		s.op(200, 300, history.Call{F: history.Lookup, Identity: "cart/1", Server: "s1"}, settledAt(5, false))
		s.op(200, 300, history.Call{F: history.Lookup, Identity: "cart/1", Server: "s2"}, settledAt(5, false))
		s.op(200, 300, history.Call{F: history.Place, Identity: "cart/1"}, settledAt(5, false))
		s.op(200, 300, history.Call{F: history.Place, Identity: "cart/2"}, settledAt(7, broken != "place"))
		removed := absentAt(9)
		removed.Epoch = epochAt(7)
		if broken == "remove" {
			removed = history.Answer{Phase: history.Absent, Reason: "NOT_PLACED"}
		}
		s.op(400, 500, history.Call{F: history.Remove, Identity: "cart/2"}, removed)
		s.op(200, 300, history.Call{F: history.Acquire, Lock: "lanes"}, history.Answer{Held: true, Token: epochAt(11)})
		hold(history.Hold{Lock: "lanes", Member: "l1", Epoch: epochAt(11), From: 300, To: 400})
		for i := range int64(3) { // a client keeps requesting the lock for longer than the bound
			s.ops++
			s.add(200+600*i, history.Event{Invoke: &history.Call{Op: s.ops, Client: "l2", F: history.Acquire, Lock: "gate"}})
			s.add(700+600*i, history.Event{Unknown: &history.Answer{Op: s.ops}})
		}
		if broken != "holder of gate" {
			hold(history.Hold{Lock: "gate", Member: "l3", Epoch: epochAt(12), From: 700, To: 800})
		}
		if broken != "activation on demand" {
			hold(history.Hold{Identity: "note/1", Member: "m1", Epoch: epochAt(13), From: 200, To: 300})
		}
		for i, server := range []string{"s1", "s2"} {
			if "watch message from "+server != broken {
				s.add(400, history.Event{Watch: &history.Watch{Stream: uint64(i + 1), What: history.WatchMark, Server: server, Index: 9}})
			}
		}
		s.add(5000, history.Event{Phase: &history.Phase{Name: history.PhaseTeardown}})
		want := False
		if broken == "" {
			want = True
		}
		if r := s.result(t, "progress", Options{}); r.Valid != want || !strings.Contains(r.Why, broken) {
			t.Errorf("without %q: progress = %s (%s), want %s", broken, r.Valid, r.Why, want)
		}
	}
}

// For a process that starts after healing, such as one of a restored cluster, the bound counts from
// its start.
func TestProgress_LateProcessStart(t *testing.T) {
	for held, want := range map[int64]Valid{3800: True, 4200: False} {
		s := &small{bounds: history.Bounds{Progress: 1000}}
		s.add(100, history.Event{Phase: &history.Phase{Name: history.PhaseHealed}})
		s.op(200, 300, history.Call{F: history.Lookup, Identity: "cart/1", Server: "s1"}, absentAt(5))
		s.add(3000, history.Event{Process: &history.Process{Name: "m1", Kind: "member", What: history.ProcessStart}})
		s.add(3000, history.Event{Process: &history.Process{Name: "s4", Kind: "restored", What: history.ProcessStart}}) // has no goal of its own
		s.add(held, history.Event{Hold: &history.Hold{Identity: "cart/1", Member: "m1", Epoch: epochAt(7), From: held, To: held}})
		s.add(5000, history.Event{Phase: &history.Phase{Name: history.PhaseTeardown}})
		if r := s.result(t, "progress", Options{}); r.Valid != want {
			t.Errorf("hold at %d: progress = %s (%s), want %s", held, r.Valid, r.Why, want)
		}
	}
}

// A missing lock event is detected, against the log or against another stream.
func TestWatch_MissingLockEvent(t *testing.T) {
	w := checktest.Make(checktest.Config{Seed: 5, Ops: 300, Clients: 3})
	log, err := replay.Replay(w.Log, nil, uint64(len(w.Log)))
	if err != nil {
		t.Fatal(err)
	}
	s := &small{}
	granted := false
	for _, e := range w.Events {
		if e.Watch == nil || e.Watch.Stream != 1 {
			continue
		}
		other := *e.Watch
		other.Stream = 3
		if e.Watch.What == history.WatchEvent && !granted {
			granted = true
			s.add(e.At, history.Event{Watch: &history.Watch{Stream: 3, What: history.WatchEvent, Index: other.Index, Type: "lock_granted", Lock: "gate", Epoch: 7, Session: 3}})
		}
		s.add(e.At, history.Event{Watch: &other})
		s.add(e.At, e)
	}
	for _, log := range []*replay.Timeline{nil, log} {
		if r := s.result(t, "watch", Options{Log: log}); r.Valid != False {
			t.Errorf("with log %t: watch = %s, want false", log != nil, r.Valid)
		}
	}
}

// Two concurrent blocks of one identity can share a log entry and yield two events. That is not a
// duplicate event.
func TestWatch_TwoBlocksInOneEntry(t *testing.T) {
	blocked := replay.Event{Index: 7, Type: replay.BlockAdded, Identity: "cart/1"}
	for second, want := range map[string]Valid{"R2": True, "R1": False} {
		for _, log := range []*replay.Timeline{nil, {First: 1, Last: 9, Events: []replay.Event{blocked, blocked}}} {
			s := &small{}
			s.add(1, history.Event{Watch: &history.Watch{Stream: 1, What: history.WatchOpen, Index: 5}})
			for _, request := range []string{"R1", second} {
				s.add(2, history.Event{Watch: &history.Watch{Stream: 1, What: history.WatchEvent, Index: 7, Type: replay.BlockAdded, Identity: "cart/1", Request: request}})
			}
			s.add(3, history.Event{Watch: &history.Watch{Stream: 1, What: history.WatchMark, Index: 8}})
			if r := s.result(t, "watch", Options{Log: log}); r.Valid != want {
				t.Errorf("requests R1 and %s, with the log %t: %s, want %s", second, log != nil, r.Valid, want)
			}
		}
	}
}

// An identity that one log entry blocks and unblocks is not blocked, so a later placement is valid.
func TestBlocks_AddAndRemoveInOneEntry(t *testing.T) {
	s := &small{}
	s.add(1, history.Event{Watch: &history.Watch{Stream: 1, What: history.WatchOpen, Index: 5}})
	for _, w := range []history.Watch{
		{Index: 7, Position: 1, Type: replay.BlockAdded, Identity: "cart/1"},
		{Index: 7, Position: 2, Type: replay.BlockRemoved, Identity: "cart/1"},
		{Index: 9, Type: replay.Placed, Identity: "cart/1", Member: "m1", Epoch: epochAt(9)},
	} {
		w.Stream, w.What = 1, history.WatchEvent
		s.add(2, history.Event{Watch: &w})
	}
	if r := s.result(t, "blocks", Options{}); r.Valid != True {
		t.Errorf("blocks = %s (%s), want true", r.Valid, r.Why)
	}
}

// A member whose drain starts and stops in one log entry is not draining.
func TestDraining_StartAndStopInOneEntry(t *testing.T) {
	for ended, want := range map[uint64]Valid{7: True, 10: False} {
		s := &small{}
		s.add(1, history.Event{Watch: &history.Watch{Stream: 1, What: history.WatchOpen, Index: 5}})
		events := []history.Watch{
			{Index: 7, Position: 1, Type: replay.MemberDraining},
			{Index: ended, Position: 2, Type: replay.MemberLive},
			{Index: 9, Type: replay.Placed, Identity: "cart/1", Epoch: epochAt(9)},
		}
		slices.SortStableFunc(events, func(a, b history.Watch) int { return cmp.Compare(a.Index, b.Index) })
		for _, w := range events {
			w.Stream, w.What, w.Member, w.Incarnation = 1, history.WatchEvent, "m1", 3
			s.add(2, history.Event{Watch: &w})
		}
		if r := s.result(t, "draining", Options{}); r.Valid != want {
			t.Errorf("drain stopped at index %d: draining = %s (%s), want %s", ended, r.Valid, r.Why, want)
		}
	}
}

// A holder must have a higher token than every earlier holder that it conflicts with, whichever of
// them was shared.
func TestLock_DecreasingTokensAcrossModes(t *testing.T) {
	for _, tt := range []struct {
		before, after string
		want          Valid
	}{
		{history.Exclusive, history.Shared, False},
		{history.Shared, history.Exclusive, False},
		{history.Exclusive, history.Semaphore, False},
		{history.Shared, history.Shared, True}, // they may have held it concurrently
	} {
		s := &small{}
		s.add(130, history.Event{Hold: &history.Hold{Lock: "book", Member: "l1", Mode: tt.before, Epoch: epochAt(50), From: 100, To: 130}})
		s.add(230, history.Event{Hold: &history.Hold{Lock: "book", Member: "l2", Mode: tt.after, Epoch: epochAt(20), From: 200, To: 230}})
		if r := s.result(t, "lock", Options{}); r.Valid != tt.want {
			t.Errorf("%s, then %s: lock = %s (%s), want %s", tt.before, tt.after, r.Valid, r.Why, tt.want)
		}
	}
}

// Exactly the conflicting holders are reported, both from holds and from results alone.
func TestLock_ConcurrentHolders(t *testing.T) {
	alone, shared, counted := history.Exclusive, history.Shared, history.Semaphore
	for _, tt := range []struct {
		modes []string
		want  Valid
	}{
		{[]string{alone, alone}, False},
		{[]string{alone, shared}, False},
		{[]string{shared, shared, alone}, False},
		{[]string{shared, shared, shared}, True},
		{[]string{counted, counted}, True}, // there are two permits
		{[]string{counted, counted, counted}, False},
	} {
		for _, fromHolds := range []bool{true, false} {
			s := &small{}
			for i, mode := range tt.modes {
				at, call := int64(100*(i+1)), history.Call{F: history.Acquire, Lock: "gate", Client: fmt.Sprint("l", i), Mode: mode}
				if mode == counted {
					call.Permits = 2
				}
				s.op(at, at+10, call, history.Answer{Token: epochAt(uint64(i + 1)), Held: !fromHolds})
				if fromHolds {
					s.add(900, history.Event{Hold: &history.Hold{Lock: "gate", Member: call.Client, Mode: mode, Epoch: epochAt(uint64(i + 1)), From: at + 10, To: 900}})
				}
			}
			if r := s.result(t, "lock", Options{}); r.Valid != tt.want {
				t.Errorf("%v, from holds %t: lock = %s (%s), want %s", tt.modes, fromHolds, r.Valid, r.Why, tt.want)
			}
		}
	}
}

// An acknowledged placement that is unsettled in the final read counts as lost, unless something
// may have ended it.
func TestDurable_UnsettledFinalRead(t *testing.T) {
	for removed, want := range map[bool]Valid{false: False, true: True} {
		s := &small{}
		s.op(100, 200, history.Call{F: history.Place, Identity: "cart/1"}, settledAt(20, true))
		if removed {
			s.op(300, 400, history.Call{F: history.Remove, Identity: "cart/1"}, absentAt(30))
		}
		s.op(1000, 1100, history.Call{F: history.Lookup, Identity: "cart/1", Server: "s1", Final: true}, history.Answer{Phase: history.Unsettled, Read: &history.Proof{Server: "s1", Index: 50}})
		if r := s.result(t, "durable", Options{}); r.Valid != want {
			t.Errorf("removed %t: durable = %s (%s), want %s", removed, r.Valid, r.Why, want)
		}
	}
}

// A stream filtered by kind or prefix must not contain lock events.
func TestWatch_LockEventInFilteredStream(t *testing.T) {
	for _, open := range []history.Watch{{Kind: "cart"}, {Prefix: "4"}} {
		s := &small{}
		open.Stream, open.What = 1, history.WatchOpen
		s.add(1, history.Event{Watch: &open})
		s.add(2, history.Event{Watch: &history.Watch{Stream: 1, What: history.WatchEvent, Index: 7, Type: "lock_granted", Lock: "gate", Epoch: 7}})
		if r := s.result(t, "watch", Options{}); r.Valid != False {
			t.Errorf("kind %q, prefix %q: watch = %s, want false", open.Kind, open.Prefix, r.Valid)
		}
	}
}

// If a result reports a lock as held, the log must have that claim held at the result's index.
func TestLog_LockHeldAfterRelease(t *testing.T) {
	log := &replay.Timeline{First: 1, Last: 9, Claims: map[uint64]*replay.Claim{epochAt(3): {Lock: "gate", Token: epochAt(3), Held: 3, Ended: 5}}}
	for index, want := range map[uint64]Valid{2: False, 3: True, 4: True, 5: False} {
		s := &small{}
		s.op(100, 200, history.Call{F: history.Acquire, Lock: "gate"}, history.Answer{Token: epochAt(3), Held: true, Read: &history.Proof{Server: "s1", Index: index}})
		if r := s.result(t, "log", Options{Log: log}); r.Valid != want {
			t.Errorf("held at index %d: log = %s (%s), want %s", index, r.Valid, r.Why, want)
		}
	}
}

// If a server's last command is at an index where the log has no command, that server has a
// different log.
func TestLog_StateAtIndexWithoutCommand(t *testing.T) {
	log := &replay.Timeline{First: 1, Last: 9, Digests: map[uint64]string{7: "x"}}
	for index, want := range map[uint64]Valid{0: True, 7: True, 8: False, 10: True} {
		s := &small{}
		s.add(1, history.Event{Digest: &history.Digest{Server: "s1", Index: index, Digest: "x"}})
		if r := s.result(t, "log", Options{Log: log}); r.Valid != want {
			t.Errorf("state at index %d: log = %s (%s), want %s", index, r.Valid, r.Why, want)
		}
	}
}

// A Place that found an existing placement may have created another one before it returned, but not
// afterwards. An unrequested placement that appears later, after a removal, must come from a
// delayed attempt.
func TestLinearizable_CreatedAfterReturn(t *testing.T) {
	place, lookup := history.Call{F: history.Place, Identity: "cart/1"}, history.Call{F: history.Lookup, Identity: "cart/1"}
	for name, tt := range map[string]struct {
		seen int64 // when the placement without a known creator was read
		want Valid
	}{"before it was answered": {150, True}, "afterwards": {900, False}} {
		t.Run(name, func(t *testing.T) {
			s := &small{}
			s.op(1, 2, place, settledAt(5, true))
			removed := absentAt(8)
			removed.Epoch = epochAt(5)
			if tt.seen < 200 {
				s.op(3, 4, history.Call{F: history.Remove, Identity: "cart/1", Client: "d"}, removed)
				s.op(100, 200, place, settledAt(20, false))
				s.op(tt.seen, tt.seen+1, history.Call{F: history.Lookup, Identity: "cart/1", Client: "e"}, settledAt(20, false))
			} else {
				s.op(100, 200, place, settledAt(5, false))
				s.op(300, 400, history.Call{F: history.Remove, Identity: "cart/1", Client: "d"}, removed)
				s.op(500, 600, lookup, absentAt(12))
				s.op(tt.seen, tt.seen+1, lookup, settledAt(20, false))
			}
			if r := s.result(t, "linearizable", Options{}); r.Valid != tt.want {
				t.Errorf("linearizable = %s (%s), want %s", r.Valid, r.Why, tt.want)
			}
		})
	}
}
