package agent

import (
	"context"
	"slices"
	"sync"
	"time"
)

const (
	// alarmHooksBase is the initial limit of concurrent alarm hooks. It is half of the threads that the
	// manual suggests for a service.
	alarmHooksBase = 8
	// alarmHooksPause is how long the limit stops growing after a health check was slow.
	alarmHooksPause = time.Minute
)

// alarmTurns limits the concurrent alarm hooks of all kinds. Many alarms can be due at the same moment, and
// their hooks must not occupy all threads of the service, which requests need too. The agent does not know
// how many threads the service has, so the limit adapts:
//
//   - Each hook that succeeds while other hooks wait raises the limit by one. So a service with an event
//     loop soon runs all hooks that are due, whereas hooks that hang do not raise the limit.
//   - A slow health check indicates that no thread is free. The limit then falls to half of the running
//     hooks.
//   - Once no hook is running, the limit returns to alarmHooksBase.
//   - A kind without a running hook may always start one, so that another kind's hooks cannot block it.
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

// await waits until a hook of the kind may run. Unless it returns an error, the caller must call finish
// after the hook.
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
		} else { // the turn was granted just as ctx ended, so give it back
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

// update calls change under the mutex, and then lets as many waiting hooks run as the limit allows.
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

// adjustLimit lowers the limit if a health check has been slow since the last call, and resets the limit if
// no hook is running.
func (t *alarmTurns) adjustLimit() {
	checks := t.slowChecks()
	switch {
	case checks != t.seenChecks && t.running > 0:
		t.limit = min(t.limit, max(t.running/2, 1))
		t.pausedUntil = time.Now().Add(alarmHooksPause)
	case t.running == 0: // the next burst of alarms may have slower or faster hooks
		t.limit, t.pausedUntil = alarmHooksBase, time.Time{}
	}
	t.seenChecks = checks
}

func (t *alarmTurns) isPaused() bool { return time.Now().Before(t.pausedUntil) }

func (t *alarmTurns) count(kind string, n int) {
	t.running += n
	t.runningKind[kind] += n
}
