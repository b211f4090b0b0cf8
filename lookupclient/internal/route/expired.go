package route

import (
	"maps"
	"time"

	"github.com/berth/berth/placement"
)

const (
	// expiredGrace is how long after an expiry no operation is aborted for it. An incarnation also
	// expires while its process is alive, and what that process has sent may still be in flight.
	expiredGrace = 200 * time.Millisecond
	// expiredInterval is how often the waits for expired owners are checked.
	expiredInterval = 100 * time.Millisecond
	// expiredRetention is how long an expiry applies to new waits. A server that lags can still name
	// the owner. Later waits are left to the sweeps.
	expiredRetention = 2 * time.Second
)

// OnExpired aborts the operations that wait for an incarnation whose lease has expired, sooner than
// the sweeps would. An operation must have stalled, so that it has had time for a round trip.
func (s *Waits) OnExpired(inc placement.Incarnation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.expired) == 0 { // otherwise the next check covers inc, so many expiries cost one pass
		s.expired = map[placement.Incarnation]time.Time{}
		time.AfterFunc(expiredInterval, s.leaveExpired)
	}
	s.expired[inc] = time.Now()
}

// leaveExpired checks the waits for expired owners. It repeats while any expiry is retained.
func (s *Waits) leaveExpired() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for w := s.first; w != nil; w = w.next {
		reported, expired := s.expired[w.Target.Incarnation]
		stalled := w.stage == stageStalled || w.stage == stageEnded
		if expired && stalled && time.Since(reported) >= expiredGrace {
			s.abortUnlessResponsive(w)
		}
	}
	maps.DeleteFunc(s.expired, func(_ placement.Incarnation, reported time.Time) bool {
		return time.Since(reported) >= expiredRetention
	})
	if len(s.expired) > 0 {
		time.AfterFunc(expiredInterval, s.leaveExpired)
	}
}
