package runner

import (
	"fmt"
	"testing"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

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
		want(w, "moves", fmt.Sprint(w.movesSoFar()), fmt.Sprint([]time.Time{wakeAt}))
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
		want(w, "moves", len(w.movesSoFar()), 1)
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
		want(w, "moves", len(w.movesSoFar()), 0)
	})
}

// A move would abort the running job, and the stop could abort a job that started later.
func TestDrain_WaitsForRunningJob(t *testing.T) {
	runWorld(t, func(w *world) {
		w.job = takes(5 * time.Second)
		w.schedule(chat, "work", 0)
		w.runner.Drain()
		w.schedule(chat, "work", time.Second)
		pass(4 * time.Second)
		want(w, "moves during the job", len(w.movesSoFar()), 0)
		pass(time.Minute)
		want(w, "results", len(w.row(chat).results), 1)
		want(w, "aborts", len(w.observed(Aborted)), 0)
		want(w, "moves", len(w.movesSoFar()), 1)
	})
}

func TestDrain_EndsWaitForSlot(t *testing.T) {
	runWorld(t, func(w *world) {
		w.job = takes(5 * time.Second)
		for range jobrow.RunningMax {
			w.schedule(chat, "work", 0)
		}
		w.schedule("chat/drained", "work", 0)
		w.schedule("chat/moved", "work", 0)
		want(w, "a key that only waits is drained", isClosed(w.owner("chat/drained").queue.Drain()), true)
		w.runner.Drain()
		pass(time.Second)
		want(w, "moves", len(w.movesSoFar()), 1)
		pass(time.Minute)
		want(w, "results", len(w.observed(Done)), jobrow.RunningMax)
	})
}
