package lookupclient

import (
	"sync"
	"time"
)

// longStreak is how many new identities in a row suggest that those in flight are new too.
const longStreak = 16

// placeStreak counts the new identities that the client has resolved in a row. It is safe for
// concurrent use.
type placeStreak struct {
	mu         sync.Mutex
	length     int // at most longStreak
	extendedAt time.Time
}

// record notes whether a resolution has created its placement.
func (s *placeStreak) record(created bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !created {
		s.length = 0
		return
	}
	s.length = min(s.length+1, longStreak)
	s.extendedAt = time.Now()
}

// hasBegun reports whether the latest identity was new. The next is then probably new too, so its
// call goes to the leader instead of a near server.
func (s *placeStreak) hasBegun() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.length > 0
}

// pausesAt returns when a long streak will have had a pause of the given length, unless it grows. It
// returns the zero time if the streak is not long.
func (s *placeStreak) pausesAt(pause time.Duration) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.length < longStreak {
		return time.Time{}
	}
	return s.extendedAt.Add(pause)
}

// awaitPause waits while a long streak grows without a pause of the given length. It returns false if
// stop is closed first.
func (s *placeStreak) awaitPause(pause time.Duration, stop <-chan struct{}) bool {
	for {
		wait := time.Until(s.pausesAt(pause))
		if wait <= 0 {
			return true
		}
		select {
		case <-time.After(wait):
		case <-stop:
			return false
		}
	}
}
