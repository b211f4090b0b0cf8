package workload

import (
	"math/rand/v2"
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// numberingJournal is a Journal that only assigns operation numbers.
type numberingJournal struct{ last uint64 }

func (n *numberingJournal) Invoke(history.Call) uint64 { n.last++; return n.last }

func (n *numberingJournal) Record(history.Event) {}

// After StartRound, each invoked type is pending until a new operation of that type succeeds and has an
// effect. Workers favor the pending types.
func TestCoverage_StartRound(t *testing.T) {
	w := &Clients{journal: NewCoverage(&numberingJournal{})}
	a := &worker{Clients: w, Caller: &Caller{Random: rand.New(rand.NewPCG(1, 1))}}
	invoke := func(f history.F) uint64 { return w.journal.Invoke(history.Call{F: f}) }
	succeed := func(op uint64) { w.journal.Record(history.Event{OK: &history.Answer{Op: op}}) }
	before := invoke(history.Move)
	succeed(invoke(history.Lookup))
	if !w.Covered() {
		t.Error("Covered before the first round = false, want true")
	}
	w.StartRound()
	succeed(before)
	w.journal.Record(history.Event{OK: &history.Answer{Op: invoke(history.Place), Created: true}}) // a type that was not invoked before
	succeed(invoke(history.Lookup))
	w.journal.Record(history.Event{OK: &history.Answer{Op: invoke(history.Move), Reason: "NOT_PLACED"}})
	w.journal.Record(history.Event{Fail: &history.Answer{Op: invoke(history.Move)}})
	if w.Covered() {
		t.Error("Covered without a successful move = true, want false")
	}
	moves := 0
	for range 100 {
		if a.nextOperation() == history.Move {
			moves++
		}
	}
	if moves < 30 {
		t.Errorf("%d of 100 operations are of the pending type, want at least 30", moves)
	}
	succeed(invoke(history.Move))
	if !w.Covered() {
		t.Errorf("Pending = %v, want none", w.journal.Pending())
	}
	if invoked, done := w.Counts(); invoked != 7 || done != 6 {
		t.Errorf("Counts = %d, %d; want 7, 6", invoked, done)
	}
}

// A rare operation type may first be invoked after healing. The progress checker requires it to
// succeed too.
func TestCoverage_TypeFirstInvokedInRound(t *testing.T) {
	c := NewCoverage(&numberingJournal{})
	c.StartRound()
	c.Record(history.Event{Fail: &history.Answer{Op: c.Invoke(history.Call{F: history.Move})}})
	if pending := c.Pending(); len(pending) != 1 || pending[0] != history.Move {
		t.Errorf("Pending after a rejected move = %v, want the move", pending)
	}
	c.Record(history.Event{OK: &history.Answer{Op: c.Invoke(history.Call{F: history.Move})}})
	c.Invoke(history.Call{F: history.Move})
	if pending := c.Pending(); len(pending) != 0 {
		t.Errorf("Pending after a successful move = %v, want none", pending)
	}
}
