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

// alarmHookLimiter limits the concurrent alarm hooks of all kinds. Many alarms can be due at the same moment, and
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
type alarmHookLimiter struct {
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

func newAlarmHookLimiter(slowChecks func() int64) *alarmHookLimiter {
	return &alarmHookLimiter{slowChecks: slowChecks, limit: alarmHooksBase, runningKind: map[string]int{}}
}

// await waits until a hook of the kind may run. Unless it returns an error, the caller must call finish
// after the hook.
func (l *alarmHookLimiter) await(ctx context.Context, kind string) error {
	w := &alarmWaiter{kind, make(chan struct{})}
	l.update(func() { l.waiting = append(l.waiting, w) })
	select {
	case <-w.granted:
		return nil
	case <-ctx.Done():
	}
	l.update(func() {
		if i := slices.Index(l.waiting, w); i >= 0 {
			l.waiting = slices.Delete(l.waiting, i, i+1)
		} else { // the slot was granted just as ctx ended, so give it back
			l.count(kind, -1)
		}
	})
	return context.Cause(ctx)
}

func (l *alarmHookLimiter) finish(kind string, succeeded bool) {
	l.update(func() {
		l.count(kind, -1)
		if succeeded && len(l.waiting) > 0 && !l.isPaused() {
			l.limit++
		}
	})
}

// update calls change under the mutex, and then lets as many waiting hooks run as the limit allows.
func (l *alarmHookLimiter) update(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.adjustLimit()
	change()
	l.waiting = slices.DeleteFunc(l.waiting, func(w *alarmWaiter) bool {
		if l.running >= l.limit && l.runningKind[w.kind] > 0 {
			return false
		}
		l.count(w.kind, 1)
		close(w.granted)
		return true
	})
}

// adjustLimit lowers the limit if a health check has been slow since the last call, and resets the limit if
// no hook is running.
func (l *alarmHookLimiter) adjustLimit() {
	checks := l.slowChecks()
	switch {
	case checks != l.seenChecks && l.running > 0:
		l.limit = min(l.limit, max(l.running/2, 1))
		l.pausedUntil = time.Now().Add(alarmHooksPause)
	case l.running == 0: // the next burst of alarms may have slower or faster hooks
		l.limit, l.pausedUntil = alarmHooksBase, time.Time{}
	}
	l.seenChecks = checks
}

func (l *alarmHookLimiter) isPaused() bool { return time.Now().Before(l.pausedUntil) }

func (l *alarmHookLimiter) count(kind string, n int) {
	l.running += n
	l.runningKind[kind] += n
}
