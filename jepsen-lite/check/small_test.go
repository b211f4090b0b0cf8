package check

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/jepsen-lite/checktest"
	"github.com/berth/berth/jepsen-lite/history"
	"github.com/berth/berth/jepsen-lite/replay"
	"github.com/berth/berth/placement"
)

// small is a history of a few events, each made for one question.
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

// op adds an operation that ended ok.
func (s *small) op(begin, end int64, c history.Call, a history.Answer) {
	s.ops++
	c.Op, a.Op, c.Client = s.ops, s.ops, cmp.Or(c.Client, "c")
	s.add(begin, history.Event{Invoke: &c})
	s.add(end, history.Event{OK: &a})
}

// result is what a checker says of the history.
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

// made is the epoch of a placement that was made at a log index.
func made(index uint64) uint64 { return uint64(placement.MakeEpoch(0, index, 0)) }

// settledAt is the answer that m1 owns an identity under the epoch made at a log index.
func settledAt(index uint64, created bool) history.Answer {
	return history.Answer{Phase: history.Settled, Member: "m1", Epoch: made(index), Created: created, Read: &history.Proof{Server: "s1", Index: index + 1}}
}

func absentAt(index uint64) history.Answer {
	return history.Answer{Phase: history.Absent, Read: &history.Proof{Server: "s1", Index: index}}
}

// Answers of old histories have no term.
func TestPositions_WithoutTerms_AreIdle(t *testing.T) {
	var s small
	s.op(1, 2, history.Call{F: history.Lookup, Identity: "cart/1"}, absentAt(5))
	h, err := history.FromEvents(append([]history.Event{{Run: &history.Run{Format: 1, Scenario: "small"}}}, s.events...))
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range Run(h, Options{Log: &replay.Timeline{First: 1, Last: 9, Terms: []replay.Position{{Index: 1, Term: 1}, {Index: 9, Term: 1}}}}).Checkers {
		if r.Checker == "positions" && r.Valid != Idle {
			t.Errorf("%s: %s", r.Valid, r.Why)
		}
	}
}

// What happened before a placement was made, or when everything was over, is no reason for its being lost.
func TestDurable_Lost_HasNoExcuse(t *testing.T) {
	call := history.Call{F: history.Place, Identity: "cart/1"}
	for name, before := range map[string]func(s *small){
		"nothing happened": func(*small) {},
		"its owner ends in the teardown": func(s *small) {
			s.add(2000, history.Event{Hold: &history.Hold{Identity: "cart/1", Member: "m1", Epoch: made(20), From: 210, To: 2000, Ended: true, Why: "left"}})
		},
		"an earlier placement was removed": func(s *small) {
			s.op(1, 2, call, settledAt(5, true))
			removed := absentAt(8)
			removed.Epoch = made(5)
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
				t.Errorf("durable says %s: %s", r.Valid, r.Why)
			}
		})
	}
}

// Who was told that there is nothing to remove has removed nothing: what was placed is there, and who has named that must not be told so.
func TestRemoval_FoundNothing_HasEndedNothing(t *testing.T) {
	for _, tt := range []struct {
		checker string
		epoch   uint64 // that the removal names
		last    history.Answer
		want    Valid
	}{
		{"durable", made(20), absentAt(50), False},
		{"durable", 0, absentAt(50), False},
		{"linearizable", 0, absentAt(50), False},
		{"order", made(20), settledAt(20, false), False},
		{"linearizable", made(20), settledAt(20, false), False},
		{"order", made(10), settledAt(20, false), True},
		{"linearizable", made(10), settledAt(20, false), True},
	} {
		s := &small{}
		s.op(100, 200, history.Call{F: history.Place, Identity: "cart/1"}, settledAt(20, true))
		s.op(300, 400, history.Call{F: history.Remove, Identity: "cart/1", Epoch: tt.epoch}, history.Answer{Phase: history.Absent, Reason: "NOT_PLACED"})
		s.op(1000, 1100, history.Call{F: history.Lookup, Identity: "cart/1", Server: "s1", Final: true}, tt.last)
		if r := s.result(t, tt.checker, Options{}); r.Valid != tt.want {
			t.Errorf("the removal names epoch %d, and in the end it is %s: %s says %s: %s", tt.epoch, tt.last.Phase, tt.checker, r.Valid, r.Why)
		}
	}
}

// Who saw the placement alone does not know when it was made: what befell its member before may have ended it.
func TestDurable_SeenAfterItsMemberWasKilled_MayBeOver(t *testing.T) {
	s := &small{}
	s.add(1, history.Event{Fault: &history.Fault{Fault: 1, Kind: "kill", Targets: []string{"m1"}}})
	s.op(100, 200, history.Call{F: history.Lookup, Identity: "cart/1"}, settledAt(20, false))
	s.op(1000, 1100, history.Call{F: history.Lookup, Identity: "cart/1", Server: "s1", Final: true}, absentAt(50))
	if r := s.result(t, "durable", Options{}); r.Valid != True {
		t.Errorf("durable says %s: %s", r.Valid, r.Why)
	}
}

// A fault is recorded when it has been brought about. What it does may be seen from the moment on at which that was begun, and no earlier.
func TestFault_TookAWhile_CountsFromItsBeginning(t *testing.T) {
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
			t.Errorf("the fault began at %d: %s says %s: %s", 1000-tt.took, tt.checker, r.Valid, r.Why)
		}
	}
}

// A look-up that sees what was removed before it asked is refused, whether the removal named what it ended or not.
func TestOrder_SeenAfterItsRemoval_IsFound(t *testing.T) {
	for _, epoch := range []uint64{made(20), 0} {
		for _, checker := range []string{"order", "linearizable"} {
			s := &small{}
			s.op(100, 200, history.Call{F: history.Place, Identity: "cart/1"}, settledAt(20, true))
			removed := absentAt(30)
			removed.Epoch = epoch
			s.op(300, 400, history.Call{F: history.Remove, Identity: "cart/1"}, removed)
			s.op(500, 600, history.Call{F: history.Lookup, Identity: "cart/1"}, settledAt(20, false))
			if r := s.result(t, checker, Options{}); r.Valid != False {
				t.Errorf("the removal names epoch %d: %s says %s", epoch, checker, r.Valid)
			}
		}
	}
}

// Of two calls at one time one has made the placement, also when nothing is seen of it later.
func TestOrder_TwoMadeOnePlacement_IsFound(t *testing.T) {
	s := &small{}
	s.op(100, 200, history.Call{F: history.Place, Identity: "cart/1"}, settledAt(20, true))
	s.op(110, 210, history.Call{F: history.Place, Identity: "cart/1", Client: "d"}, settledAt(20, true))
	if r := s.result(t, "order", Options{}); r.Valid != False {
		t.Errorf("order says %s", r.Valid)
	}
}

// A resource that refuses smaller tokens hides that they went down. Their holders show it.
func TestLock_TokensGoDown_IsFound(t *testing.T) {
	s := &small{}
	for i, token := range []uint64{made(50), made(20)} {
		at := int64(100 * (i + 1))
		s.add(at+30, history.Event{Hold: &history.Hold{Lock: "gate", Member: fmt.Sprint("l", i), Epoch: token, From: at, To: at + 30, Ended: true, Why: "released"}})
	}
	if r := s.result(t, "lock", Options{}); r.Valid != False {
		t.Errorf("lock says %s", r.Valid)
	}
}

// A process that was started must be seen at work when everything has healed: a client by what it asked for, a member by what it held.
func TestProgress_ProcessIsNotSeenAgain_IsFound(t *testing.T) {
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
				s.add(300, history.Event{Hold: &history.Hold{Identity: "cart/" + name, Member: name, Epoch: made(7), From: 50, To: 300}})
			}
		}
		s.add(5000, history.Event{Phase: &history.Phase{Name: history.PhaseTeardown}})
		want := False
		if idle == "" {
			want = True
		}
		if r := s.result(t, "progress", Options{}); r.Valid != want || idle != "" && !strings.Contains(r.Why, idle+" at work") {
			t.Errorf("without %q progress says %s: %s", idle, r.Valid, r.Why)
		}
	}
}

// When everything has healed each thing must work again, and not only others of its sort.
func TestProgress_OneThingWorksNoMore_IsFound(t *testing.T) {
	for _, broken := range []string{"", "place", "remove", "holder of gate", "word for watchers of s1", "activation on demand"} {
		s := &small{bounds: history.Bounds{Progress: 1000}, work: []string{WorkSummon}}
		s.add(1, history.Event{Process: &history.Process{Name: "s2", Kind: "server", What: history.ProcessStart}})
		hold := func(h history.Hold) { s.add(h.To, history.Event{Hold: &h}) }
		hold(history.Hold{Lock: "gate", Member: "l1", Epoch: made(2), From: 10, To: 50})
		hold(history.Hold{Identity: "note/1", Member: "m1", Epoch: made(3), From: 10, To: 50})
		hold(history.Hold{Identity: "note/1", Member: "m1", Epoch: made(3), From: 150, To: 190}) // which began before
		s.add(100, history.Event{Phase: &history.Phase{Name: history.PhaseHealed}})
		s.op(200, 300, history.Call{F: history.Lookup, Identity: "cart/1", Server: "s1"}, settledAt(5, false))
		s.op(200, 300, history.Call{F: history.Lookup, Identity: "cart/1", Server: "s2"}, settledAt(5, false))
		s.op(200, 300, history.Call{F: history.Place, Identity: "cart/1"}, settledAt(5, false))
		s.op(200, 300, history.Call{F: history.Place, Identity: "cart/2"}, settledAt(7, broken != "place"))
		removed := absentAt(9)
		if removed.Epoch = made(7); broken == "remove" {
			removed = history.Answer{Phase: history.Absent, Reason: "NOT_PLACED"}
		}
		s.op(400, 500, history.Call{F: history.Remove, Identity: "cart/2"}, removed)
		s.op(200, 300, history.Call{F: history.Acquire, Lock: "lanes"}, history.Answer{Held: true, Token: made(11)})
		hold(history.Hold{Lock: "lanes", Member: "l1", Epoch: made(11), From: 300, To: 400})
		for i := range int64(3) { // somebody asks for the lock again and again, and is told at last
			s.ops++
			s.add(200+600*i, history.Event{Invoke: &history.Call{Op: s.ops, Client: "l2", F: history.Acquire, Lock: "gate"}})
			s.add(700+600*i, history.Event{Unknown: &history.Answer{Op: s.ops}})
		}
		if broken != "holder of gate" {
			hold(history.Hold{Lock: "gate", Member: "l3", Epoch: made(12), From: 700, To: 800})
		}
		if broken != "activation on demand" {
			hold(history.Hold{Identity: "note/1", Member: "m1", Epoch: made(13), From: 200, To: 300})
		}
		for i, server := range []string{"s1", "s2"} {
			if "word for watchers of "+server != broken {
				s.add(400, history.Event{Watch: &history.Watch{Stream: uint64(i + 1), What: history.WatchMark, Server: server, Index: 9}})
			}
		}
		s.add(5000, history.Event{Phase: &history.Phase{Name: history.PhaseTeardown}})
		want := False
		if broken == "" {
			want = True
		}
		if r := s.result(t, "progress", Options{}); r.Valid != want || !strings.Contains(r.Why, broken) {
			t.Errorf("without %q progress says %s: %s", broken, r.Valid, r.Why)
		}
	}
}

// A process that is started when everything has healed, as that of a cluster that is made of a saved state, has its time from then on.
func TestProgress_ProcessBeginsLater_HasItsTimeFromThen(t *testing.T) {
	for held, want := range map[int64]Valid{3800: True, 4200: False} {
		s := &small{bounds: history.Bounds{Progress: 1000}}
		s.add(100, history.Event{Phase: &history.Phase{Name: history.PhaseHealed}})
		s.op(200, 300, history.Call{F: history.Lookup, Identity: "cart/1", Server: "s1"}, absentAt(5))
		s.add(3000, history.Event{Process: &history.Process{Name: "m1", Kind: "member", What: history.ProcessStart}})
		s.add(3000, history.Event{Process: &history.Process{Name: "s4", Kind: "restored", What: history.ProcessStart}}) // which nobody is to ask
		s.add(held, history.Event{Hold: &history.Hold{Identity: "cart/1", Member: "m1", Epoch: made(7), From: held, To: held}})
		s.add(5000, history.Event{Phase: &history.Phase{Name: history.PhaseTeardown}})
		if r := s.result(t, "progress", Options{}); r.Valid != want {
			t.Errorf("it holds something at %d: progress says %s: %s", held, r.Valid, r.Why)
		}
	}
}

// The log is held against what is told of placements, and streams against each other for the rest.
func TestWatch_OneStreamLacksAnEventOfALock_IsFound(t *testing.T) {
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
			t.Errorf("with the log (%t) watch says %s", log != nil, r.Valid)
		}
	}
}

// Two people who put an identity on the block list at once are one entry of the log, and two events. One event that comes twice is something else.
func TestWatch_BlockedTwiceInOneEntry_AreTwoEvents(t *testing.T) {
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

// What is put on the block list and taken off it by one entry of the log is not on it: what is placed later is in order.
func TestBlocks_AddedAndRemovedByOneEntry_IsNotBlocked(t *testing.T) {
	s := &small{}
	s.add(1, history.Event{Watch: &history.Watch{Stream: 1, What: history.WatchOpen, Index: 5}})
	for _, w := range []history.Watch{
		{Index: 7, Position: 1, Type: replay.BlockAdded, Identity: "cart/1"},
		{Index: 7, Position: 2, Type: replay.BlockRemoved, Identity: "cart/1"},
		{Index: 9, Type: replay.Placed, Identity: "cart/1", Member: "m1", Epoch: made(9)},
	} {
		w.Stream, w.What = 1, history.WatchEvent
		s.add(2, history.Event{Watch: &w})
	}
	if r := s.result(t, "blocks", Options{}); r.Valid != True {
		t.Errorf("blocks says %s: %s", r.Valid, r.Why)
	}
}

// A member that begins to drain and is let live on by one entry of the log does not drain.
func TestDraining_BegunAndEndedByOneEntry_DoesNotDrain(t *testing.T) {
	for ended, want := range map[uint64]Valid{7: True, 10: False} {
		s := &small{}
		s.add(1, history.Event{Watch: &history.Watch{Stream: 1, What: history.WatchOpen, Index: 5}})
		events := []history.Watch{
			{Index: 7, Position: 1, Type: replay.MemberDraining},
			{Index: ended, Position: 2, Type: replay.MemberLive},
			{Index: 9, Type: replay.Placed, Identity: "cart/1", Epoch: made(9)},
		}
		slices.SortStableFunc(events, func(a, b history.Watch) int { return cmp.Compare(a.Index, b.Index) })
		for _, w := range events {
			w.Stream, w.What, w.Member, w.Incarnation = 1, history.WatchEvent, "m1", 3
			s.add(2, history.Event{Watch: &w})
		}
		if r := s.result(t, "draining", Options{}); r.Valid != want {
			t.Errorf("it drains no longer from index %d on: draining says %s: %s", ended, r.Valid, r.Why)
		}
	}
}

// Who excludes those before has a larger token than they had, whoever of them shared the lock.
func TestLock_TokensGoDownBetweenModes_IsFound(t *testing.T) {
	for _, tt := range []struct {
		before, after string
		want          Valid
	}{
		{history.Exclusive, history.Shared, False},
		{history.Shared, history.Exclusive, False},
		{history.Exclusive, history.Semaphore, False},
		{history.Shared, history.Shared, True}, // they may have held it at one time
	} {
		s := &small{}
		s.add(130, history.Event{Hold: &history.Hold{Lock: "book", Member: "l1", Mode: tt.before, Epoch: made(50), From: 100, To: 130}})
		s.add(230, history.Event{Hold: &history.Hold{Lock: "book", Member: "l2", Mode: tt.after, Epoch: made(20), From: 200, To: 230}})
		if r := s.result(t, "lock", Options{}); r.Valid != tt.want {
			t.Errorf("%s and then %s: lock says %s: %s", tt.before, tt.after, r.Valid, r.Why)
		}
	}
}

// Who holds a lock beside others that exclude it is found, and nobody else: by what they believed, and by the answers alone.
func TestLock_HoldersAtOneTime(t *testing.T) {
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
		for _, believed := range []bool{true, false} {
			s := &small{}
			for i, mode := range tt.modes {
				at, call := int64(100*(i+1)), history.Call{F: history.Acquire, Lock: "gate", Client: fmt.Sprint("l", i), Mode: mode}
				if mode == counted {
					call.Permits = 2
				}
				s.op(at, at+10, call, history.Answer{Token: made(uint64(i + 1)), Held: !believed})
				if believed {
					s.add(900, history.Event{Hold: &history.Hold{Lock: "gate", Member: call.Client, Mode: mode, Epoch: made(uint64(i + 1)), From: at + 10, To: 900}})
				}
			}
			if r := s.result(t, "lock", Options{}); r.Valid != tt.want {
				t.Errorf("%v, by what they believed (%t): lock says %s: %s", tt.modes, believed, r.Valid, r.Why)
			}
		}
	}
}

// A placement that is acknowledged and not settled in the end is as lost as one that is absent, unless something may have ended it.
func TestDurable_UnsettledInTheEnd_IsLost(t *testing.T) {
	for removed, want := range map[bool]Valid{false: False, true: True} {
		s := &small{}
		s.op(100, 200, history.Call{F: history.Place, Identity: "cart/1"}, settledAt(20, true))
		if removed {
			s.op(300, 400, history.Call{F: history.Remove, Identity: "cart/1"}, absentAt(30))
		}
		s.op(1000, 1100, history.Call{F: history.Lookup, Identity: "cart/1", Server: "s1", Final: true}, history.Answer{Phase: history.Unsettled, Read: &history.Proof{Server: "s1", Index: 50}})
		if r := s.result(t, "durable", Options{}); r.Valid != want {
			t.Errorf("with a removal %t: durable says %s: %s", removed, r.Valid, r.Why)
		}
	}
}

// A stream that wants the identities of a kind is told of nothing else.
func TestWatch_LockInAStreamOfAKind_IsFound(t *testing.T) {
	for _, open := range []history.Watch{{Kind: "cart"}, {Prefix: "4"}} {
		s := &small{}
		open.Stream, open.What = 1, history.WatchOpen
		s.add(1, history.Event{Watch: &open})
		s.add(2, history.Event{Watch: &history.Watch{Stream: 1, What: history.WatchEvent, Index: 7, Type: "lock_granted", Lock: "gate", Epoch: 7}})
		if r := s.result(t, "watch", Options{}); r.Valid != False {
			t.Errorf("of %q and %q: watch says %s", open.Kind, open.Prefix, r.Valid)
		}
	}
}

// Who is told that it holds a lock has a claim that the log has not ended by then.
func TestLog_LockIsHeldBehindItsEnd_IsFound(t *testing.T) {
	log := &replay.Timeline{First: 1, Last: 9, Claims: map[uint64]*replay.Claim{made(3): {Lock: "gate", Token: made(3), Held: 3, Ended: 5}}}
	for index, want := range map[uint64]Valid{2: False, 3: True, 4: True, 5: False} {
		s := &small{}
		s.op(100, 200, history.Call{F: history.Acquire, Lock: "gate"}, history.Answer{Token: made(3), Held: true, Read: &history.Proof{Server: "s1", Index: index}})
		if r := s.result(t, "log", Options{Log: log}); r.Valid != want {
			t.Errorf("held at index %d: log says %s: %s", index, r.Valid, r.Why)
		}
	}
}

// A server whose newest command is at an index at which the log has none has another log.
func TestLog_StateOfAnIndexWithoutACommand_IsFound(t *testing.T) {
	log := &replay.Timeline{First: 1, Last: 9, Digests: map[uint64]string{7: "x"}}
	for index, want := range map[uint64]Valid{0: True, 7: True, 8: False, 10: True} {
		s := &small{}
		s.add(1, history.Event{Digest: &history.Digest{Server: "s1", Index: index, Digest: "x"}})
		if r := s.result(t, "log", Options{Log: log}); r.Valid != want {
			t.Errorf("the state is of index %d: log says %s: %s", index, r.Valid, r.Why)
		}
	}
}

// A call that has found a placement may have made another one before it was answered, and none afterwards: what was made then, though it was removed and
// nobody has asked for it, was made by an attempt that came late.
func TestLinearizable_MadeByACallThatWasAnswered_IsRefused(t *testing.T) {
	place, lookup := history.Call{F: history.Place, Identity: "cart/1"}, history.Call{F: history.Lookup, Identity: "cart/1"}
	for name, tt := range map[string]struct {
		seen int64 // when the placement that nobody was told to have made was found
		want Valid
	}{"before it was answered": {150, True}, "afterwards": {900, False}} {
		t.Run(name, func(t *testing.T) {
			s := &small{}
			s.op(1, 2, place, settledAt(5, true))
			removed := absentAt(8)
			removed.Epoch = made(5)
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
				t.Errorf("linearizable says %s: %s", r.Valid, r.Why)
			}
		})
	}
}
