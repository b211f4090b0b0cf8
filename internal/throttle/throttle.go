// Package throttle limits how often a program logs the same message. A failure that lasts, such as
// an unreachable server, would otherwise fill the log with one line for each retry. The first
// occurrence is allowed immediately, and then at most one in each interval.
//
// The package does not use golang.org/x/time/rate, which has no keys, evicts nothing and does not
// count the events that it suppresses.
package throttle

import (
	"maps"
	"sync"
	"time"
)

// Limiter allows one event per key in each interval. It is safe for concurrent use. Call either
// [Limiter.Allow] or [Limiter.AllowCount] on a Limiter, not both: Allow evicts the counts.
type Limiter[K comparable] struct {
	interval time.Duration

	mu   sync.Mutex
	keys map[K]state
}

type state struct {
	allowed    time.Time // time of the last allowed event
	suppressed int       // events since then
}

// New returns a Limiter with the given interval.
func New[K comparable](interval time.Duration) *Limiter[K] {
	return &Limiter[K]{interval: interval, keys: map[K]state{}}
}

// Allow records an event and reports whether the caller should log it. It evicts keys whose
// interval has passed, so keys may come from an unbounded set, such as remote addresses.
func (l *Limiter[K]) Allow(key K) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(l.keys, func(_ K, s state) bool { return now.Sub(s.allowed) >= l.interval })
	_, ok := l.recordLocked(key, now)
	return ok
}

// AllowCount is like [Limiter.Allow], but for an allowed event it also returns how many events were
// suppressed since the previous one. It retains every key, so keys must come from a small set.
func (l *Limiter[K]) AllowCount(key K) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.recordLocked(key, time.Now())
}

func (l *Limiter[K]) recordLocked(key K, now time.Time) (suppressed int, ok bool) {
	s, seen := l.keys[key]
	if seen && now.Sub(s.allowed) < l.interval {
		s.suppressed++
		l.keys[key] = s
		return 0, false
	}
	l.keys[key] = state{allowed: now}
	return s.suppressed, true
}
