package runner

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

const chat, wallet = "chat/1", "wallet/1"

func (w *world) schedule(key, name string, in time.Duration) (token string) {
	w.Helper()
	w.change(key, func(r *row) { token = r.schedule(name, in) })
	return token
}

func (w *world) firstEntry(key string) jobrow.Entry { return w.row(key).entries()[0] }

func failsWith(err error) func(context.Context, jobrow.Entry, int) error {
	return func(context.Context, jobrow.Entry, int) error { return err }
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

func TestJob_Aborts(t *testing.T) {
	for name, end := range map[string]func(w *world, token string){
		"cancel":       func(w *world, token string) { w.change(chat, func(r *row) { r.cancel(token) }) },
		"whole report": func(w *world, _ string) { w.owner(chat).queue.Report(jobrow.Report{IsWhole: true}) },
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
		w.send(wallet, 1)
		want(w, "results and messages", len(w.row(chat).results)+len(w.row(wallet).received), 0)
	})
}

func TestRunner_LimitsEachName(t *testing.T) {
	runWorld(t, func(w *world) {
		w.job = takes(time.Second)
		for i := range jobrow.RunningMax + 1 {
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
