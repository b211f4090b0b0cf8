package check

import (
	"testing"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

const millisecond = int64(time.Millisecond)

// availableRun returns a history with routes, which must be available from 1s to 100s.
func availableRun() *small {
	s := &small{work: []string{WorkAvailability, WorkRoutes}, bounds: history.Bounds{Outage: 5000 * millisecond}}
	s.add(1000*millisecond, history.Event{Phase: &history.Phase{Name: history.PhaseSteady}})
	s.add(100_000*millisecond, history.Event{Phase: &history.Phase{Name: history.PhaseTeardown}})
	return s
}

func TestSessions(t *testing.T) {
	for _, tt := range []struct {
		name, why string
		at, lagAt int64 // in milliseconds
		want      Valid
	}{
		{"a released lock", history.Released, 50_000, 1000, True},
		{"a lost lock", history.Lost, 50_000, 1000, False},
		{"after a lag", history.Lost, 50_000, 37_000, Unknown},
		{"only during the teardown", history.Lost, 101_000, 1000, Unknown},
	} {
		s := availableRun()
		s.add(tt.lagAt*millisecond, history.Event{Lag: &history.Lag{Took: 300 * millisecond}})
		s.add(tt.at*millisecond, history.Event{Hold: &history.Hold{Lock: "l", Member: "via-s1.keeps", Epoch: 1, Ended: true, Why: tt.why}})
		if got := s.result(t, "sessions", Options{}); got.Valid != tt.want {
			t.Errorf("%s: got %s (%s), want %s", tt.name, got.Valid, got.Why, tt.want)
		}
	}
}

func TestCalls(t *testing.T) {
	type call struct {
		client     string
		f          history.F
		begin, end int64 // in milliseconds; an end of zero is never
		ok         bool
	}
	const a, renamed, b = "via-s1.calls", "via-s1.calls-1", "via-s2.calls"
	const place, lookup = history.Place, history.Lookup
	for _, tt := range []struct {
		name  string
		calls []call
		want  Valid
	}{
		{"a call at the limit", []call{{a, place, 10_000, 15_000, true}}, True},
		{"a slow call", []call{{a, place, 10_000, 15_001, true}}, False},
		{"a call that never returns", []call{{a, place, 10_000, 0, false}}, False},
		{"a retry in time", []call{{a, place, 10_000, 13_000, false}, {renamed, place, 13_000, 14_000, true}}, True},
		{"a late retry", []call{{a, place, 10_000, 13_000, false}, {renamed, place, 13_000, 16_000, true}}, False},
		{"no success", []call{{a, place, 10_000, 10_001, false}, {a, place, 16_000, 16_001, false}}, False},
		{"two outages", []call{{a, place, 10_000, 14_000, true}, {a, place, 14_000, 18_000, true}}, True},
		{"only lookups succeed", []call{{a, place, 10_000, 11_000, false}, {a, lookup, 12_000, 13_000, true}, {a, place, 14_000, 16_000, true}}, False},
		{"only another route works", []call{{a, place, 10_000, 11_000, false}, {b, place, 12_000, 13_000, true}, {a, place, 14_000, 16_000, true}}, False},
		{"a slow call without a route", []call{{a, place, 2000, 3000, true}, {"c1", place, 10_000, 20_000, true}}, True},
		{"a slow call during a lag", []call{{a, place, 48_000, 54_000, true}}, Unknown},
		{"no caller", nil, Unknown},
	} {
		s := availableRun()
		s.add(50_000*millisecond, history.Event{Lag: &history.Lag{Took: 300 * millisecond}})
		for i, c := range tt.calls {
			answer := &history.Answer{Op: uint64(i + 1)}
			s.add(c.begin*millisecond, history.Event{Invoke: &history.Call{Op: answer.Op, Client: c.client, F: c.f, Identity: "room/1"}})
			if c.ok {
				s.add(c.end*millisecond, history.Event{OK: answer})
			} else if c.end > 0 {
				s.add(c.end*millisecond, history.Event{Fail: answer})
			}
		}
		if got := s.result(t, "calls", Options{}); got.Valid != tt.want {
			t.Errorf("%s: got %s (%s), want %s", tt.name, got.Valid, got.Why, tt.want)
		}
	}
}

// The availability runs of 0.4.0 have no routes, and must still pass.
func TestRun_AvailabilityWithoutRoutes(t *testing.T) {
	h, err := history.FromEvents([]history.Event{
		{Run: &history.Run{Format: history.Format, Scenario: "small", Workload: []string{WorkAvailability}}},
		{At: 1, Phase: &history.Phase{Name: history.PhaseSteady}},
		{At: 2, End: &history.End{}},
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range Run(h, Options{}).Checkers {
		if (x.Checker == "sessions" || x.Checker == "calls") && x.Valid != Idle {
			t.Errorf("%s: got %s (%s), want %s", x.Checker, x.Valid, x.Why, Idle)
		}
	}
}
