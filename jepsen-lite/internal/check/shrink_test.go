package check

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/checktest"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

// A stale lookup among hundreds of operations shrinks to the three that matter: one that saw the
// old epoch, one that saw the new one, and one that saw the old one again.
func TestShrink_StaleLookup(t *testing.T) {
	w := checktest.Make(checktest.Config{Seed: 7, Ops: 1000, Identities: 2, Clients: 6})
	h, err := history.FromEvents(w.Events)
	if err != nil {
		t.Fatal(err)
	}
	stale := uint64(0)
	for i := 400; i < len(h.Ops) && stale == 0; i++ {
		b := &h.Ops[i]
		earlier := func(want func(epoch uint64) bool) *history.Op {
			for j := range h.Ops[:i] {
				if x := &h.Ops[j]; settledLookup(x) && x.Identity == b.Identity && x.End < b.Begin && want(x.Answer.Epoch) {
					return x
				}
			}
			return nil
		}
		if !settledLookup(b) || earlier(func(e uint64) bool { return e == b.Answer.Epoch }) == nil {
			continue
		}
		if old := earlier(func(e uint64) bool { return e < b.Answer.Epoch }); old != nil {
			b.Answer.Epoch, stale = old.Answer.Epoch, b.Op
		}
	}
	r := Run(h, Options{Only: []string{"linearizable", "order"}})
	for _, x := range r.Checkers[1:] { // skip the run checker
		if x.Valid != False || len(x.Ops) > 3 || len(x.Ops) < 2 || x.Ops[len(x.Ops)-1] != stale {
			t.Errorf("%s: %s, operations %v, want at most 3 with %d: %s", x.Checker, x.Valid, x.Ops, stale, x.Why)
		}
	}
	var b bytes.Buffer
	shown, err := Visualize(h, r.Checkers[1].Subject, &b)
	if err != nil || !shown || !strings.Contains(b.String(), "settled on") {
		t.Errorf("Visualize = %t, %d bytes, %v; want a page with the placement", shown, b.Len(), err)
	}
	b.Reset()
	if shown, err := Visualize(h, "cart/nowhere", &b); err != nil || shown || b.Len() > 0 {
		t.Errorf("Visualize of an unknown identity = %t, %d bytes, %v; want nothing", shown, b.Len(), err)
	}
}

// If two Places report creating the same epoch, the result has both, and the removal that ended the
// epoch. This holds even if a lookup of a later epoch was invoked before the Place that created it.
func TestShrink_EpochCreatedTwice(t *testing.T) {
	events := []history.Event{{Run: &history.Run{Format: 1, Scenario: "x", Workload: []string{WorkLookup}}}}
	add := func(op uint64, begin, end int64, f history.F, a history.Answer) {
		a.Op = op
		events = append(events, history.Event{At: begin, Invoke: &history.Call{Op: op, Client: "c", F: f, Identity: "cart/1"}}, history.Event{At: end, OK: &a})
	}
	settled := func(epoch uint64, created bool) history.Answer {
		return history.Answer{Phase: history.Settled, Member: "m", Epoch: epoch, Created: created}
	}
	add(9, 1, 5, history.Remove, history.Answer{Phase: history.Absent})
	add(1, 10, 20, history.Place, settled(1, true))
	add(2, 11, 21, history.Place, settled(1, true))
	add(3, 12, 40, history.Lookup, settled(2, false))
	add(4, 22, 24, history.Remove, history.Answer{Phase: history.Absent, Epoch: 1})
	add(5, 25, 30, history.Place, settled(2, true))
	slices.SortStableFunc(events, func(a, b history.Event) int { return cmp.Compare(a.At, b.At) })
	h, err := history.FromEvents(events)
	if err != nil {
		t.Fatal(err)
	}
	if x := Run(h, Options{Only: []string{"linearizable"}}).Checkers[1]; x.Valid != False || !slices.Equal(x.Ops, []uint64{1, 2, 4}) {
		t.Errorf("%s, operations %v, want both and the removal: %s", x.Valid, x.Ops, x.Why)
	}
}

// A search that times out does not pass.
func TestLinearizable_TimeoutIsUnknown(t *testing.T) {
	events := []history.Event{{Run: &history.Run{Format: 1, Scenario: "x", Workload: []string{WorkLookup}}}}
	// Hundreds of concurrent lookups of twenty epochs, followed by two that contradict each other,
	// give the search many orders to try and no valid one.
	const n = 400
	add := func(op uint64, begin, end int64, f history.F, a history.Answer) {
		a.Op = op
		events = append(events, history.Event{At: begin, Invoke: &history.Call{Op: op, Client: "c", F: f, Identity: "cart/1"}}, history.Event{At: end, OK: &a})
	}
	for i := range uint64(n) {
		e := i%20 + 1
		add(2*i+1, int64(i%7), 1000+int64(i%5), history.Lookup, history.Answer{Phase: history.Settled, Member: "m", Epoch: e})
		add(2*i+2, int64(i%7), 1000+int64(i%5), history.Lookup, history.Answer{Phase: history.Absent})
	}
	for e := range uint64(20) {
		add(3*n+e, 0, 1000, history.Place, history.Answer{Phase: history.Settled, Member: "m", Epoch: e + 1, Created: true})
		add(4*n+e, 0, 1000, history.Remove, history.Answer{Phase: history.Absent, Epoch: e + 1})
	}
	add(5*n, 1001, 1002, history.Lookup, history.Answer{Phase: history.Settled, Member: "m", Epoch: 3})
	add(5*n+1, 1003, 1004, history.Lookup, history.Answer{Phase: history.Settled, Member: "m", Epoch: 4})
	h, err := history.FromEvents(events)
	if err != nil {
		t.Fatal(err)
	}
	r := Run(h, Options{Only: []string{"linearizable"}, Search: 20e6})
	if x := r.Checkers[1]; x.Valid != Unknown || r.Valid != Unknown || r.Passed || !strings.Contains(x.Why, "timed out") {
		t.Errorf("got %+v, want unknown after a timeout", x)
	}
}
