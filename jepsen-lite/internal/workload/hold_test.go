package workload

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
)

// recordHolds runs checks against a fake clock, which checks advances, and returns the recorded holds.
func recordHolds(t *testing.T, checks func(b *holdTracker, clock *int64)) []history.Timed[history.Hold] {
	t.Helper()
	var out bytes.Buffer
	clock := new(int64)
	r := history.NewRecorder(&out, func() int64 { return *clock })
	r.Record(history.Event{Run: &history.Run{Format: history.Format, Scenario: "test"}})
	b := &holdTracker{rec: r, hold: history.Hold{Identity: "room/1", Member: "m1", Epoch: 3}}
	checks(b, clock)
	b.end("lost")
	must.Succeed(t, r.Close())
	h, err := history.Load(&out, history.Limits{})
	must.Succeed(t, err)
	return h.Holds
}

const step = int64(10_000_000)

func isOwner() error { return nil }

func TestHold_SpansChecks(t *testing.T) {
	got := recordHolds(t, func(b *holdTracker, clock *int64) {
		for range 3 {
			*clock += step
			_ = b.observe(isOwner)
		}
	})
	if len(got) != 1 || got[0].V.From != step || got[0].V.To != 3*step || !got[0].V.Ended {
		t.Errorf("holds = %+v, want one that has ended, from step 1 to 3", got)
	}
}

// If a process is paused during a check, the result may be from before the pause and the timestamp
// from after it.
func TestHold_PauseDuringCheck(t *testing.T) {
	got := recordHolds(t, func(b *holdTracker, clock *int64) {
		*clock = step
		_ = b.observe(isOwner)
		*clock = 2 * step
		_ = b.observe(func() error {
			*clock += 1000 * step // paused here
			return nil
		})
	})
	for _, h := range got {
		if h.V.To > 2*step && h.V.From < 1000*step {
			t.Errorf("recorded a hold from %d to %d, want none during the pause", h.V.From, h.V.To)
		}
	}
}

// Checks can be far apart under CPU contention or on a slow clock.
func TestHold_ChecksFarApart(t *testing.T) {
	got := recordHolds(t, func(b *holdTracker, clock *int64) {
		for _, at := range []int64{1, 2, 1000} {
			*clock = at * step
			_ = b.observe(isOwner)
		}
	})
	if len(got) == 0 || got[0].V.From != step || got[len(got)-1].V.To != 1000*step {
		t.Errorf("holds = %+v, want them to span steps 1 to 1000", got)
	}
	for i := 1; i < len(got); i++ {
		if got[i].V.From != got[i-1].V.To {
			t.Errorf("holds = %+v, want no gap", got)
		}
	}
}

// If an owner has lost ownership when it resumes from a pause, its hold does not include the pause.
func TestHold_PauseBetweenChecks(t *testing.T) {
	got := recordHolds(t, func(b *holdTracker, clock *int64) {
		for _, at := range []int64{1, 2} {
			*clock = at * step
			_ = b.observe(isOwner)
		}
		*clock = 1000 * step
		_ = b.observe(func() error { return errors.New("lost") })
	})
	if len(got) != 1 || got[0].V.From != step || got[0].V.To != 2*step || !got[0].V.Ended {
		t.Errorf("holds = %+v, want one that has ended, from step 1 to 2", got)
	}
}

// A single check may have succeeded long before it returned.
func TestHold_PauseDuringFirstCheck(t *testing.T) {
	got := recordHolds(t, func(b *holdTracker, clock *int64) {
		*clock = step
		_ = b.observe(func() error {
			*clock += 1000 * step // paused here
			return nil
		})
		_ = b.observe(func() error { return errors.New("lost") })
	})
	if len(got) != 1 || got[0].V.From != got[0].V.To || !got[0].V.Ended {
		t.Errorf("holds = %+v, want an empty one that has ended", got)
	}
}

// A lease can expire without an injected fault, for example on an overloaded machine. The checkers
// rely on the hold being marked as lost then.
func TestEndReason_LeaseExpired(t *testing.T) {
	for cause, want := range map[error]string{
		lookupclient.ErrLeaseLost: history.Lost, fmt.Errorf("member m1: %w", lookupclient.ErrLeaseLost): history.Lost,
		lookupclient.ErrStopRequested: lookupclient.ErrStopRequested.Error(),
	} {
		if got := endReason(cause); got != want {
			t.Errorf("%v: %q, want %q", cause, got, want)
		}
	}
}

func TestHold_NotOwner(t *testing.T) {
	got := recordHolds(t, func(b *holdTracker, _ *int64) {
		if err := b.observe(func() error { return errors.New("lost") }); err == nil {
			t.Error("observe = nil, want the check's error")
		}
	})
	if len(got) != 0 {
		t.Errorf("holds = %+v, want none", got)
	}
}
