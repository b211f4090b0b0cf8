package jobs

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

const chat, wallet = "chat/1", "wallet/1"

func (w *world) schedule(key, name string, in time.Duration) (token string) {
	w.Helper()
	w.change(key, func(r *row) { token = r.schedule(name, in) })
	return token
}

func (w *world) firstEntry(key string) Entry { return w.row(key).entries()[0] }

func failsWith(err error) func(context.Context, Entry, int) error {
	return func(context.Context, Entry, int) error { return err }
}

func TestJob_RunsAtItsTimeWithOneWrite(t *testing.T) {
	runWorld(t, func(w *world) {
		w.schedule(chat, "work", 90*time.Minute)
		pass(90*time.Minute - time.Millisecond)
		want(w, "early results", len(w.row(chat).results), 0)
		pass(time.Millisecond)
		want(w, "results", len(w.row(chat).results), 1)
		want(w, "writes, with that of the request", w.row(chat).version, 2)
		pass(time.Hour)
		want(w, "attempts", len(w.observed(Done)), 1)
	})
}

func TestJob_Backoff(t *testing.T) {
	for name, test := range map[string]struct {
		err        error
		limit      time.Duration
		firstStuck int
	}{
		"handler": {errHandler, time.Hour, 10},
		"outage":  {errOutage, 4 * time.Second, 150},
	} {
		t.Run(name, func(t *testing.T) {
			runWorld(t, func(w *world) {
				var last time.Time
				delay := time.Second
				w.job = func(_ context.Context, _ Entry, attempt int) error {
					if attempt > 1 {
						if got := time.Since(last); got < delay*3/4-time.Millisecond || got > delay {
							w.Errorf("attempt %d: got a delay of %v, want up to a quarter less than %v", attempt, got, delay)
						}
						delay = min(2*delay, test.limit)
					}
					last = time.Now()
					return test.err
				}
				w.schedule(chat, "work", 0)
				pass(200 * test.limit)
				stuck := w.observed(Stuck)
				if len(stuck) == 0 {
					w.Fatal("the job never gets stuck")
				}
				want(w, "failures before it is stuck", len(w.observed(Failed)), test.firstStuck-1)
				want(w, "stored attempts", w.firstEntry(chat).Tries, test.firstStuck-1+len(stuck))
				want(w, "stored error", w.firstEntry(chat).Error, test.err.Error())
				want(w, "stored time", w.firstEntry(chat).At, stuck[len(stuck)-1].Next.UnixMilli())
			})
		})
	}
}

func TestJob_StoresShortError(t *testing.T) {
	runWorld(t, func(w *world) {
		w.job = failsWith(errors.New("x" + strings.Repeat("é", 1000)))
		w.schedule(chat, "work", 0)
		want(w, "stored error", w.firstEntry(chat).Error, "x"+strings.Repeat("é", 99))
	})
}

// A job that kills its process reports nothing.
func TestJob_CrashesBackOff(t *testing.T) {
	runWorld(t, func(w *world) {
		var runs atomic.Int64
		w.job = func(ctx context.Context, _ Entry, _ int) error {
			runs.Add(1)
			w.owner(chat).stop()
			<-ctx.Done()
			return ctx.Err()
		}
		w.schedule(chat, "work", 0)
		for range 1200 {
			w.replace(chat, 0).alarm()
			pass(time.Second)
		}
		if got := runs.Load(); got < 11 || got > 13 {
			t.Errorf("got %d runs in 20 minutes, want 11 to 13", got)
		}
		want(w, "is stuck", len(w.observed(Stuck)) > 0, true)
	})
}

// The side effect must not repeat while no attempt can be stored.
func TestJob_WaitsForDatabase(t *testing.T) {
	runWorld(t, func(w *world) {
		var runs atomic.Int64
		w.job = func(context.Context, Entry, int) error {
			w.isDown.Store(runs.Add(1) == 1)
			return nil
		}
		w.schedule(chat, "work", 0)
		pass(7 * time.Second)
		want(w, "failures, after a pause each", len(w.observed(Failed)), 11)
		pass(stuckWait)
		want(w, "is stuck", len(w.observed(Stuck)) > 0, true)
		w.isDown.Store(false)
		pass(time.Second)
		want(w, "results", len(w.row(chat).results), 1)
		want(w, "runs", runs.Load(), 2)
	})
}

func TestJob_UnknownNameWaits(t *testing.T) {
	runWorld(t, func(w *world) {
		w.schedule(chat, "unknown", 0)
		pass(9 * time.Second)
		want(w, "reports", len(w.observed(Waiting)), 3)
		want(w, "is stuck", len(w.observed(Stuck)) > 0, false)
		pass(stuckWait)
		want(w, "is stuck later", len(w.observed(Stuck)) > 0, true)
		want(w, "stored attempts", w.firstEntry(chat).Tries, 0)
	})
}

func TestJob_Aborts(t *testing.T) {
	for name, end := range map[string]func(w *world, token string){
		"cancel":       func(w *world, token string) { w.change(chat, func(r *row) { r.cancel(token) }) },
		"whole report": func(w *world, _ string) { w.owner(chat).queue.Report(Report{IsWhole: true}) },
		"stop":         func(w *world, _ string) { w.owner(chat).stop() },
	} {
		t.Run(name, func(t *testing.T) {
			runWorld(t, func(w *world) {
				w.job = takes(time.Minute)
				token := w.schedule(chat, "work", 0)
				w.owner(chat).alarm()
				pass(time.Second)
				want(w, "aborts after an alarm", len(w.observed(Aborted)), 0)
				end(w, token)
				pass(0)
				want(w, "aborts", len(w.observed(Aborted)), 1)
				pass(time.Hour)
				want(w, "results and failures", len(w.row(chat).results)+len(w.observed(Failed)), 0)
			})
		})
	}
}

func TestQueue_ClosedStartsNothing(t *testing.T) {
	runWorld(t, func(w *world) {
		w.owner(chat).queue.Close()
		w.schedule(chat, "work", 0)
		want(w, "results", len(w.row(chat).results), 0)
	})
}

func TestRunner_LimitsEachName(t *testing.T) {
	runWorld(t, func(w *world) {
		w.job = takes(time.Second)
		for i := range RunningMax + 1 {
			w.schedule(fmt.Sprint("chat/", i), "slow", 0)
		}
		w.schedule(chat, "other", 0)
		w.schedule(wallet, "slow", 0)
		pass(time.Second)
		want(w, "results of the first second", len(w.observed(Done)), 256+2)
		pass(time.Second)
		want(w, "results", len(w.observed(Done)), 256+3)
	})
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestDrain_MovesInsteadOfStarting(t *testing.T) {
	runWorld(t, func(w *world) {
		want(w, "is idle at first", isClosed(w.runner.Drain()), true)
		w.change(wallet, func(r *row) { r.send("user/1", 0) })
		want(w, "messages", len(w.row("user/1").received), 1)

		w.change(chat, func(r *row) {
			r.schedule("work", 0)
			r.schedule("work", 0)
		})
		idle, wakeAt := w.runner.Drain(), time.Now().Add(moveDelay)
		want(w, "is idle before the alarm is set", isClosed(idle), false)
		pass(time.Second)
		want(w, "is idle", isClosed(idle), true)
		want(w, "moves", fmt.Sprint(w.moves), fmt.Sprint([]time.Time{wakeAt}))
		want(w, "results", len(w.row(chat).results), 0)
	})
}

func TestDrain_MovesAfterResult(t *testing.T) {
	runWorld(t, func(w *world) {
		w.job, w.onResult = takes(5*time.Second), func(r *row) { r.schedule("next", 0) }
		w.schedule(chat, "work", 0)
		idle := w.runner.Drain()
		pass(4 * time.Second)
		want(w, "is idle during the job", isClosed(idle), false)
		pass(1100 * time.Millisecond)
		want(w, "is idle", isClosed(idle), true)
		want(w, "results", len(w.row(chat).results), 1)
		want(w, "moves", len(w.moves), 1)
	})
}

// A move would abort the running job.
func TestDrain_StartsBesideRunningJob(t *testing.T) {
	runWorld(t, func(w *world) {
		w.job = takes(5 * time.Second)
		w.schedule(chat, "work", 0)
		w.runner.Drain()
		w.schedule(chat, "work", time.Second)
		pass(6*time.Second + moveDelay)
		want(w, "results", len(w.row(chat).results), 2)
		want(w, "moves", len(w.moves), 0)
	})
}

func TestAlarmTime(t *testing.T) {
	runWorld(t, func(w *world) {
		soon, later := time.Now().Add(5*time.Second), time.Now().Add(time.Minute)
		want(w, "for a due job", AlarmTime(1).UnixMilli(), soon.UnixMilli())
		want(w, "for a later job", AlarmTime(later.UnixMilli()).UnixMilli(), later.UnixMilli())
	})
}

func TestQueueDrain_FinishesOnlyRunningJobs(t *testing.T) {
	runWorld(t, func(w *world) {
		w.job = takes(5 * time.Second)
		w.schedule(chat, "work", 0)
		drained := w.owner(chat).queue.Drain()
		w.schedule(chat, "work", time.Second)
		w.schedule(wallet, "work", time.Second)
		pass(4 * time.Second)
		want(w, "is drained during the job", isClosed(drained), false)
		pass(time.Second)
		want(w, "is drained", isClosed(drained), true)
		pass(time.Minute)
		want(w, "results", len(w.row(chat).results), 1)
		want(w, "results of another key", len(w.row(wallet).results), 1)
		want(w, "moves", len(w.moves), 0)
	})
}
