package sharedcall

import (
	"sync"
	"time"
)

// Lane makes one call at a time, unless a call stalls. The queues that share a Lane take turns, so a
// backlog in one does not starve another. It is safe for concurrent use.
type Lane struct {
	// StallAfter is how long a call may hold up the next one.
	StallAfter time.Duration

	mu      sync.Mutex
	isBusy  bool                   // a call holds up the next one
	waiting []func(release func()) // at most one for each queue
}

// schedule runs call on a new goroutine, after the earlier calls. call must release the lane.
func (l *Lane) schedule(call func(release func())) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting = append(l.waiting, call)
	if !l.isBusy {
		l.startNextLocked()
	}
}

// TryHold takes the lane if it is free.
func (l *Lane) TryHold() (release func(), ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isBusy {
		return nil, false
	}
	return l.holdLocked(), true
}

// holdLocked holds up the next call, until release is called or StallAfter has passed.
func (l *Lane) holdLocked() (release func()) {
	l.isBusy = true
	stall := time.AfterFunc(l.StallAfter, l.startNext)
	return func() {
		if stall.Stop() {
			l.startNext()
		}
	}
}

func (l *Lane) startNext() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isBusy = false
	l.startNextLocked()
}

func (l *Lane) startNextLocked() {
	if len(l.waiting) == 0 {
		return
	}
	call := l.waiting[0]
	l.waiting = l.waiting[1:]
	go call(l.holdLocked())
}
