package check

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/checktest"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
)

// judge checks events against the world's log.
func judge(t *testing.T, w *checktest.World, events []history.Event) *Results {
	t.Helper()
	h, err := history.FromEvents(events)
	if err != nil {
		t.Fatal(err)
	}
	timeline, err := replay.Replay(w.Log, nil, uint64(len(w.Log)))
	if err != nil {
		t.Fatal(err)
	}
	return Run(h, Options{Log: timeline, Search: time.Minute})
}

// A run that violates a guarantee on purpose passes only if no other guarantee is violated.
func TestRun_ExpectedViolationsOnly(t *testing.T) {
	for _, x := range []struct {
		breaks               []string
		twoOwners, something bool
		passed               bool
	}{
		{[]string{"owner"}, true, false, true},
		{[]string{"lock", "owner"}, true, false, true},
		{[]string{"owner"}, false, false, false},
		{[]string{"owner"}, true, true, false},
		{[]string{"owner"}, false, true, false},
		{[]string{"lock"}, true, false, false},
		{nil, true, true, true},
		{nil, false, false, false},
	} {
		w := checktest.Make(checktest.Config{Seed: 5, Ops: 300, Clients: 3})
		w.Events[0].Run.ExpectedToFail, w.Events[0].Run.Breaks = true, x.breaks
		events := w.Events
		if x.twoOwners {
			end := events[len(events)-2].At
			for i := range 2 {
				events = slices.Insert(events, len(events)-1, history.Event{At: end, Hold: &history.Hold{
					Identity: "cart/two", Member: fmt.Sprint("m", i+1), Epoch: uint64(1000 + i), From: end - 2000, To: end,
				}})
			}
		}
		if x.something {
			end := events[len(events)-2].At
			events = slices.Insert(events, len(events)-1, history.Event{At: end, Process: &history.Process{Name: "s1", Kind: "server", What: history.ProcessCrash, Status: "panic"}})
		}
		if r := judge(t, w, events); r.Passed != x.passed {
			for _, c := range r.Checkers {
				t.Logf("%s %s %s", c.Checker, c.Valid, c.Why)
			}
			t.Errorf("%+v: Passed = %t, want the opposite", x, r.Passed)
		}
	}
}

// A single ownership check during another owner's hold proves nothing, because it may have
// succeeded long before. A second check does prove an overlap.
func TestRun_SingleCheckIsNoOverlap(t *testing.T) {
	for _, of := range []func(h *history.Hold){
		func(h *history.Hold) { h.Identity = "cart/two" },
		func(h *history.Hold) { h.Lock = "gate" },
	} {
		for length, passed := range map[int64]bool{0: true, 10: false} {
			w := checktest.Make(checktest.Config{Seed: 5, Ops: 300, Clients: 3})
			events := w.Events
			end := events[len(events)-2].At
			holds := []history.Hold{{Member: "m1", Epoch: 1000, From: end - 2000, To: end}, {Member: "m2", Epoch: 1001, From: end - 1000, To: end - 1000 + length, Ended: true, Why: "released"}}
			for i := range holds {
				of(&holds[i])
				events = slices.Insert(events, len(events)-1, history.Event{At: end, Hold: &holds[i]})
			}
			if r := judge(t, w, events); r.Passed != passed {
				t.Errorf("%+v: Passed = %t, want %t", holds, r.Passed, passed)
			}
		}
	}
}

// needsOtherWorkload reports whether a checker is idle on generated histories, which have no
// counters, timers, streams or incidents.
func needsOtherWorkload(x Result) bool {
	return slices.Contains([]string{"updates", "passivation", "alarms", "streams", "recovery", "leases", "elections", "sessions", "calls"}, x.Checker)
}

// Every checker accepts valid histories, with and without the log.
func TestRun_AcceptsValidHistories(t *testing.T) {
	for seed := range uint64(24) {
		c := checktest.Config{Seed: seed, Ops: 300 + int(seed)*10, Clients: 2 + int(seed%6), Unknown: int(seed%4) * 4, Kills: int(seed % 3)}
		w := checktest.Make(c)
		r := judge(t, w, w.Events)
		if !r.Passed || r.Valid != True {
			t.Errorf("%+v: Valid = %s, want true", c, r.Valid)
		}
		for _, x := range r.Checkers {
			if !needsOtherWorkload(x) && (x.Valid != True || x.Looked == 0) {
				t.Errorf("%+v: %s = %s after %d items (%s %v), want true after some", c, x.Checker, x.Valid, x.Looked, x.Why, x.Ops)
			}
		}
		h, _ := history.FromEvents(w.Events)
		for _, x := range Run(h, Options{}).Checkers {
			if want := !slices.Contains([]string{"log", "requests", "evictions"}, x.Checker) && !needsOtherWorkload(x); (x.Valid == True) != want {
				t.Errorf("%+v, without the log: %s = %s (%s), want valid: %t", c, x.Checker, x.Valid, x.Why, want)
			}
		}
	}
}
