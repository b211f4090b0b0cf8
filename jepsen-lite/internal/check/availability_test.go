package check

import (
	"testing"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

func TestAvailability(t *testing.T) {
	const second = int64(time.Second)
	type events = map[int64]history.Event // by second
	hold := func(why string) history.Event {
		return history.Event{Hold: &history.Hold{Identity: "room/1", Member: "m1", Epoch: 1, Ended: true, Why: why}}
	}
	term := func(n uint64) history.Event {
		return history.Event{Server: &history.Server{Name: "s1", Role: "follower", Term: n}}
	}
	fault := func(number uint64, elections *uint64) history.Event {
		return history.Event{Fault: &history.Fault{Fault: number, Kind: "restart", Took: 2 * second, Elections: elections}}
	}
	lag := func(ms int64) history.Event {
		return history.Event{Lag: &history.Lag{Took: ms * int64(time.Millisecond)}}
	}
	lost, lostLock := hold(history.Lost), history.Event{Hold: &history.Hold{Lock: "l", Member: "l1", Epoch: 1, Why: history.Lost}}
	none, one := new(uint64(0)), new(uint64(1))
	for _, tt := range []struct {
		name, checker string
		events        events
		want          Valid
	}{
		{"a lost lease", "leases", events{50: lost}, False},
		{"a lost lock", "leases", events{50: lostLock}, True},
		{"during the teardown", "leases", events{101: lost}, True},
		{"after a long lag", "leases", events{48: lag(200), 50: lost}, Unknown},
		{"after a short lag", "leases", events{48: lag(190), 50: lost}, False},
		{"long after a lag", "leases", events{30: lag(900), 50: lost}, False},
		{"again without a lag", "elections", events{20: fault(1, none), 21: lag(900), 22: term(3), 50: term(4)}, False},
		{"after several short lags", "elections", events{20: fault(1, none), 21: lag(160), 22: lag(160), 23: term(3)}, False},
		{"a working leader is replaced", "elections", events{20: fault(1, none), 21: term(3)}, False},
		{"one for each step", "elections", events{20: fault(1, one), 21: term(3), 29: term(4), 30: fault(2, one)}, True},
		{"a split vote in a step", "elections", events{20: fault(1, one), 21: term(4)}, False},
		{"a server catches up", "elections", events{20: fault(1, none), 21: term(1), 22: term(2)}, True},
		{"a failover", "elections", events{10: fault(1, none), 20: fault(2, nil), 21: term(9)}, True},
	} {
		s := &small{work: []string{WorkAvailability}}
		s.add(second, term(2))
		s.add(2*second, history.Event{Phase: &history.Phase{Name: history.PhaseSteady}})
		s.add(3*second, hold(history.Released))
		s.add(100*second, history.Event{Phase: &history.Phase{Name: history.PhaseTeardown}})
		for at, e := range tt.events {
			s.add(at*second, e)
		}
		if got := s.result(t, tt.checker, Options{}); got.Valid != tt.want {
			t.Errorf("%s: got %s (%s), want %s", tt.name, got.Valid, got.Why, tt.want)
		}
		s.work = nil
		if got := s.result(t, tt.checker, Options{}); got.Looked > 0 || got.Found > 0 {
			t.Errorf("%s, in a run that may lose its majority: got %+v, want nothing checked", tt.name, got)
		}
	}
}

// A slow machine excuses only a missed time limit.
func TestRun_TooSlow(t *testing.T) {
	const second = int64(time.Second)
	for _, tt := range []struct {
		name    string
		lag     int64
		process string
		end     history.End
		want    bool
	}{
		{"a timeout", second, history.ProcessStart, history.End{Error: "late", Timing: true}, true},
		{"a timeout on a fast machine", 1, history.ProcessStart, history.End{Error: "late", Timing: true}, false},
		{"a timeout and a crash", second, history.ProcessCrash, history.End{Error: "late", Timing: true}, false},
		{"another error", second, history.ProcessStart, history.End{Error: "no such file"}, false},
	} {
		h, err := history.FromEvents([]history.Event{
			{Run: &history.Run{Format: history.Format, Scenario: "small"}},
			{At: second, Process: &history.Process{Name: "s1", Kind: "server", What: tt.process}},
			{At: 2 * second, Lag: &history.Lag{Took: tt.lag}},
			{At: 3 * second, End: &tt.end},
		})
		if err != nil {
			t.Fatal(err)
		}
		if r := Run(h, Options{}); r.TooSlow != tt.want || r.Passed {
			t.Errorf("%s: got TooSlow %t and Passed %t, want %t and false", tt.name, r.TooSlow, r.Passed, tt.want)
		}
	}
}

func TestDescribeLag_AddsShortLags(t *testing.T) {
	const ms = int64(time.Millisecond)
	h := &history.History{}
	for i := range int64(5) {
		h.Lags = append(h.Lags, history.Timed[history.Lag]{At: (i + 1) * 100 * ms, V: history.Lag{Took: 50 * ms}})
		if got, want := describeLag(h, 0, 1000*ms), i == 4; (got != "") != want {
			t.Errorf("%d lags of 50ms in a second: got %q, want too slow: %t", i+1, got, want)
		}
	}
}
