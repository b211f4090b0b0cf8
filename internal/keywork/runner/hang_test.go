package runner

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// abortedAfter returns the run time of each attempt that was aborted because it seemed to hang.
func (w *world) abortedAfter() (times []time.Duration) {
	for _, a := range w.observed(Stuck) {
		if !a.Next.IsZero() {
			times = append(times, a.Took)
		}
	}
	return times
}

func TestHang_FreesSlotForLaterJobs(t *testing.T) {
	runWorld(t, func(w *world) {
		recovery := time.Now().Add(time.Minute)
		w.job = func(ctx context.Context, e jobrow.Entry, attempt int) error {
			if time.Now().Before(recovery) {
				return takes(1000*time.Hour)(ctx, e, attempt)
			}
			return nil
		}
		for i := range jobrow.RunningMax {
			w.schedule(fmt.Sprint("chat/early-", i), "work", 0)
		}
		pass(2 * time.Minute)
		w.schedule(chat, "work", 0)
		pass(7 * time.Minute)
		want(w, "results while all slots are taken", len(w.observed(Done)), 0)
		pass(time.Minute + 2*time.Second)
		want(w, "results", len(w.observed(Done)), jobrow.RunningMax+1)
		w.wantStuck("after the results", 0)
	})
}

func TestHang_SlowJobFinishes(t *testing.T) {
	const minute = time.Minute
	for name, interrupt := range map[string]func(*world){
		"on one owner":    func(*world) {},
		"with a rollout":  (*world).rollOut,
		"with a crash":    (*world).crash,
		"with a new load": func(w *world) { w.replace(chat, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			runWorld(t, func(w *world) {
				w.job = func(ctx context.Context, e jobrow.Entry, attempt int) error {
					want(w, "the attempt", attempt, 1)
					return takes(time.Hour)(ctx, e, attempt)
				}
				token := w.schedule(chat, "work", 0)
				go w.ringAlarms()
				pass(31 * minute)
				want(w, "the stored count", w.firstEntry(chat).Hangs, 2)
				interrupt(w)
				pass(102 * minute)
				want(w, "the aborts", fmt.Sprint(w.abortedAfter()), fmt.Sprint([]time.Duration{10 * minute, 20 * minute, 40 * minute}))
				want(w, "has its result", slices.Equal(w.row(chat).results, []string{token}), true)
			})
		})
	}
}

func TestHang_JobOfSeveralDaysFinishes(t *testing.T) {
	runWorld(t, func(w *world) {
		const length = 72 * time.Hour
		w.job = takes(length)
		w.schedule(chat, "work", 0)
		pass(3 * length)
		want(w, "results", len(w.row(chat).results), 1)
	})
}

func TestHang_LimitDoublesEvenIfItIsNotStored(t *testing.T) {
	runWorld(t, func(w *world) {
		w.job = takes(15 * time.Minute)
		w.schedule(chat, "work", 0)
		pass(stuckWait - time.Second)
		w.isDown.Store(true)
		pass(time.Minute)
		w.isDown.Store(false)
		pass(16 * time.Minute)
		want(w, "results", len(w.row(chat).results), 1)
	})
}

func TestHang_NoAbort(t *testing.T) {
	for name, c := range map[string]struct {
		timeout time.Duration
		updates bool
	}{
		"with updates":     {updates: true},
		"with a timeout":   {timeout: 2 * time.Hour},
		"after opting out": {timeout: jobrow.NoTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			runWorld(t, func(w *world) {
				w.job, w.policy = takes(time.Hour), jobrow.Policy{Timeout: c.timeout}
				token := w.schedule(chat, "work", 0)
				for range 7 {
					pass(9 * time.Minute)
					if c.updates {
						w.owner(chat).queue.Report(jobrow.Report{Updated: token})
					}
				}
				want(w, "aborts", len(w.abortedAfter()), 0)
				want(w, "results", len(w.row(chat).results), 1)
			})
		})
	}
}
