package runner

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

func retryAfter(delay time.Duration) error {
	return &jobrow.HandlerError{Err: fmt.Errorf("wrapped: %w", &jobrow.RetryError{After: delay, Err: errors.New("status 429")})}
}

func TestPolicy_TimeoutIsFailureOfHandler(t *testing.T) {
	runWorld(t, func(w *world) {
		w.job, w.policy = takes(time.Hour), jobrow.Policy{Timeout: time.Minute}
		token := w.schedule(chat, "work", 0)
		pass(time.Minute - time.Millisecond)
		want(w, "early failures", len(w.observed(Failed)), 0)
		pass(time.Millisecond)
		e := w.firstEntry(chat)
		want(w, "the token", e.Token, token)
		want(w, "tries", e.Tries, 1)
		want(w, "the error names the timeout", strings.Contains(e.Error, "timeout of 1m0s"), true)
		want(w, "the duration", w.observed(Failed)[0].Took, time.Minute)

		pass(10 * time.Second)
		w.change(chat, func(r *row) { r.cancel(token) })
		want(w, "aborts after a cancellation", len(w.observed(Aborted)), 1)
	})
}

// The wait for a slot is no part of the timeout.
func TestPolicy_MaxRunning(t *testing.T) {
	runWorld(t, func(w *world) {
		w.job, w.policy = takes(10*time.Second), jobrow.Policy{MaxRunning: 2, Timeout: 11 * time.Second}
		for i := range 5 {
			w.schedule(fmt.Sprint("chat/", i), "work", 0)
		}
		w.schedule(chat, "work", time.Hour)
		backlog := func() Backlog { return w.runner.Backlogs()[Work{Kind: "chat", Name: "work"}] }
		pass(15 * time.Second)
		want(w, "results of the first round", len(w.observed(Done)), 2)
		want(w, "the backlog", backlog(), Backlog{Waiting: 1, Oldest: 15 * time.Second})
		pass(10 * time.Second)
		want(w, "the backlog while the last job runs", backlog(), Backlog{Oldest: 25 * time.Second})
		pass(5 * time.Second)
		want(w, "results", len(w.observed(Done)), 5)
		want(w, "the backlog with a job that is not due", backlog(), Backlog{})
	})
}

func TestRetryAfter(t *testing.T) {
	for _, c := range []struct {
		name        string
		delay, want time.Duration
		isDown      bool // the database, at the failure
	}{
		{"as asked", 90 * time.Second, 90 * time.Second, false},
		{"rounded up", time.Second + time.Microsecond, time.Second + time.Millisecond, false},
		{"negative", -time.Hour, retryPause, false},
		{"too long", 1000 * time.Hour, retryAfterMax, false},
		{"not stored", 90 * time.Second, 90 * time.Second, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			runWorld(t, func(w *world) {
				w.job = func(_ context.Context, _ jobrow.Entry, attempt int) error {
					if attempt > 1 {
						return nil
					}
					w.isDown.Store(c.isDown)
					return retryAfter(c.delay)
				}
				token := w.schedule(chat, "work", 0)
				w.isDown.Store(false)
				pass(c.want - time.Millisecond)
				want(w, "early results", len(w.row(chat).results), 0)
				pass(time.Millisecond)
				want(w, "results", fmt.Sprint(w.row(chat).results), fmt.Sprint([]string{token}))
			})
		})
	}
}
