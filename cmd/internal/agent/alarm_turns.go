package agent

import (
	"context"
	"slices"
	"sync"
	"time"
)

const (
	// alarmHooksBase is how many alarm hooks run at first: half of the threads that the manual suggests.
	alarmHooksBase = 8
	// alarmHooksPause is how long the limit does not grow after a health check had to wait.
	alarmHooksPause = time.Minute
)

// alarmTurns limits the alarm hooks of all kinds, so that they leave the service threads for requests.
// The agent cannot see how many it has:
//
//   - Each hook that succeeds while others wait raises the limit by one, so an event loop soon gets
//     all that are due. Hooks that hang raise nothing.
//   - If a health check has to wait, the limit becomes half of the running hooks.
//   - Once no hook runs, the limit is as at first.
//   - A kind without a running hook always gets a turn, so another kind cannot block it.
//
// It is safe for concurrent use.
type alarmTurns struct {
	slowChecks func() int64

	mu          sync.Mutex
	limit       int
	running     int
	runningKind map[string]int
	waiting     []*alarmWaiter // oldest first
	seenChecks  int64
	pausedUntil time.Time
}

type alarmWaiter struct {
	kind    string
	granted chan struct{}
}

func newAlarmTurns(slowChecks func() int64) *alarmTurns {
	return &alarmTurns{slowChecks: slowChecks, limit: alarmHooksBase, runningKind: map[string]int{}}
}

// await waits for a turn, which the caller must end with finish.
func (t *alarmTurns) await(ctx context.Context, kind string) error {
	w := &alarmWaiter{kind, make(chan struct{})}
	t.update(func() { t.waiting = append(t.waiting, w) })
	select {
	case <-w.granted:
		return nil
	case <-ctx.Done():
	}
	t.update(func() {
		if i := slices.Index(t.waiting, w); i >= 0 {
			t.waiting = slices.Delete(t.waiting, i, i+1)
		} else { // it has just got its turn
			t.count(kind, -1)
		}
	})
	return context.Cause(ctx)
}

func (t *alarmTurns) finish(kind string, succeeded bool) {
	t.update(func() {
		t.count(kind, -1)
		if succeeded && len(t.waiting) > 0 && !t.isPaused() {
			t.limit++
		}
	})
}

// update makes a change, and then grants the free turns.
func (t *alarmTurns) update(change func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.adjustLimit()
	change()
	t.waiting = slices.DeleteFunc(t.waiting, func(w *alarmWaiter) bool {
		if t.running >= t.limit && t.runningKind[w.kind] > 0 {
			return false
		}
		t.count(w.kind, 1)
		close(w.granted)
		return true
	})
}

// adjustLimit applies what has happened since the last change.
func (t *alarmTurns) adjustLimit() {
	checks := t.slowChecks()
	switch {
	case checks != t.seenChecks && t.running > 0:
		t.limit = min(t.limit, max(t.running/2, 1))
		t.pausedUntil = time.Now().Add(alarmHooksPause)
	case t.running == 0: // the last burst says nothing about the next
		t.limit, t.pausedUntil = alarmHooksBase, time.Time{}
	}
	t.seenChecks = checks
}

func (t *alarmTurns) isPaused() bool { return time.Now().Before(t.pausedUntil) }

func (t *alarmTurns) count(kind string, n int) {
	t.running += n
	t.runningKind[kind] += n
}
