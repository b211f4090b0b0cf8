package alarms

import (
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/reports"
)

var key = reports.Key{Epoch: 1}

// testTracker is a tracker with one activation. It sends all reports at the time 1s.
type testTracker struct {
	*Tracker
	bound Bound
}

func (b *testTracker) drain() (all []*apiv1.AlarmReport) {
	for {
		batch := b.NextReports(func() time.Duration { return time.Second })
		if batch == nil {
			return all
		}
		all = append(all, batch...)
	}
}

func (b *testTracker) add(atMs int64) *Set {
	s := &Set{Key: key, AtMs: atMs, Bound: &b.bound, Outcome: make(chan *apiv1.AlarmOutcome, 1)}
	b.Add(s)
	return s
}

func (b *testTracker) accept(r *apiv1.AlarmReport, version uint64) {
	b.HandleOutcome(&apiv1.AlarmOutcome{Nonce: r.Held.Nonce, Version: version})
}

// The later of two sets gets its outcome first, so the result has a version that includes both.
func TestTracker_ResultIncludesWaitingSet(t *testing.T) {
	b := &testTracker{Tracker: NewTracker()}
	b.Begin(key, 5, &b.bound)
	if b.Begin(key, 5, &b.bound) {
		t.Error("a second callback began")
	}
	b.add(100)
	b.add(200)
	b.accept(b.drain()[1], 7)
	b.End(key, 300)
	if got := b.drain()[0]; got.Version != 7 || got.AtMs != 100 {
		t.Errorf("got %v, want version 7 and time 100", got)
	}
}

// A callback may end the alarm of an abandoned set before its outcome arrives.
func TestTracker_OnlySuccessCovers(t *testing.T) {
	b := &testTracker{Tracker: NewTracker()}
	abandoned := b.add(100)
	b.add(200)
	b.add(300)
	sent := b.drain()
	b.Remove(abandoned)
	b.accept(sent[0], 5)
	b.HandleOutcome(&apiv1.AlarmOutcome{Nonce: sent[1].Held.Nonce, Reason: string(apiv1.ReasonLimitReached)})
	b.accept(sent[2], 6)
	if b.bound.Covers(299) || !b.bound.Covers(300) {
		t.Errorf("got the bound %d, want 300", b.bound.atMs.Load())
	}
}

func TestTracker_WindowAndRepeats(t *testing.T) {
	b := &testTracker{Tracker: NewTracker()}
	first := b.add(100)
	for range window {
		b.add(100)
	}
	sent := b.drain()
	b.RequeueIfSentBy(time.Second - 1)
	if more := b.drain(); len(sent) != window || len(more) != 0 {
		t.Fatalf("sent %d reports and then %d, want %d and 0", len(sent), len(more), window)
	}
	b.RequeueIfSentBy(time.Second)
	if got := len(b.drain()); got != window {
		t.Fatalf("repeated %d reports, want %d", got, window)
	}
	b.Fail(key, "no database")
	b.accept(sent[0], 5)
	b.accept(sent[0], 6)
	if len(first.Outcome) != 1 {
		t.Error("the response to the first attempt was ignored")
	}
	next := b.drain()
	if len(next) != 1 || next[0].Type != apiv1.AlarmReport_FAIL || !b.HasOpenResult(key) {
		t.Fatalf("got %v, want only the open result", next)
	}
	b.accept(next[0], 0)
	if b.HasOpenResult(key) {
		t.Error("the result is open after its outcome")
	}
}

// A time from the leader counts only if no other callback can postpone the alarm (W2).
func TestBound_FromTheLeader(t *testing.T) {
	// c is the confirmation, b and e begin and end a callback, and a digit is the outcome of that result.
	for steps, want := range map[string]bool{
		"c": true, "be0": true, "be0be1": true,
		"cb": false, "bc": false, "bec": false, "beb0": false, "bebe10": false, "bebe01": false,
	} {
		b := &testTracker{Tracker: NewTracker()}
		var results []*apiv1.AlarmReport
		for _, step := range steps {
			switch step {
			case 'c':
				b.Confirmed(key, &b.bound, 5)
			case 'b':
				b.Begin(key, 1, &b.bound)
			case 'e':
				b.End(key, 5)
				results = append(results, b.drain()...)
			default:
				b.HandleOutcome(&apiv1.AlarmOutcome{Nonce: results[step-'0'].Held.Nonce, AlarmMs: 5})
			}
		}
		if got := b.bound.Covers(5); got != want {
			t.Errorf("%s: Covers returned %t, want %t", steps, got, want)
		}
	}
}
