package sharedcall

import (
	"sync"
	"time"
)

// Serializer makes one call at a time, unless a call stalls. The queues that share a Serializer take turns,
// so a backlog in one does not starve another. It is safe for concurrent use.
type Serializer struct {
	// StallAfter is how long a call may hold up the next one.
	StallAfter time.Duration

	mu      sync.Mutex
	isBusy  bool                   // a call holds up the next one
	waiting []func(release func()) // at most one for each queue
}

// schedule runs call on a new goroutine, after the earlier calls. call must release the serializer.
func (s *Serializer) schedule(call func(release func())) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = append(s.waiting, call)
	if !s.isBusy {
		s.startNextLocked()
	}
}

// TryHold takes the serializer if it is free.
func (s *Serializer) TryHold() (release func(), ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isBusy {
		return nil, false
	}
	return s.holdLocked(), true
}

// holdLocked holds up the next call, until release is called or StallAfter has passed.
func (s *Serializer) holdLocked() (release func()) {
	s.isBusy = true
	stall := time.AfterFunc(s.StallAfter, s.startNext)
	return func() {
		if stall.Stop() {
			s.startNext()
		}
	}
}

func (s *Serializer) startNext() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isBusy = false
	s.startNextLocked()
}

func (s *Serializer) startNextLocked() {
	if len(s.waiting) == 0 {
		return
	}
	call := s.waiting[0]
	s.waiting = s.waiting[1:]
	go call(s.holdLocked())
}
