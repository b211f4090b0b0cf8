package route

import (
	"maps"
	"time"

	"github.com/berth/berth/placement"
)

const (
	// expiredGrace is how long an operation may wait for an owner that has expired. If that owner is
	// only partitioned from the servers, it rejects a request within a round trip, and the request can
	// then be retried. An abort would make its outcome unknown.
	expiredGrace = 100 * time.Millisecond
	// expiredRetention is how long an expiry applies to new waits. A server that lags can still name
	// the owner. Later waits are left to the sweeps.
	expiredRetention = 2 * time.Second
)

// OnExpired aborts the operations that wait for an incarnation whose lease has expired. It stopped
// serving when its lease ended, so unlike an owner that releases a placement, it owes no response.
// A stalled operation is aborted immediately, and any other if it still waits after expiredGrace.
func (s *Waits) OnExpired(inc placement.Incarnation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.expired) == 0 { // otherwise the next check covers inc, so many expiries cost one pass
		s.expired = map[placement.Incarnation]time.Time{}
		time.AfterFunc(0, s.leaveExpired)
	}
	s.expired[inc] = time.Now()
}

// leaveExpired checks the waits for expired owners. It repeats while any expiry is retained.
func (s *Waits) leaveExpired() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for w := s.first; w != nil; w = w.next {
		if _, expired := s.expired[w.Target.Incarnation]; !expired || w.stage == stageAborted {
			continue
		}
		if w.inGrace || w.stage >= stageStalled {
			w.abort()
		} else {
			w.inGrace = true
		}
	}
	maps.DeleteFunc(s.expired, func(_ placement.Incarnation, reported time.Time) bool {
		return time.Since(reported) >= expiredRetention
	})
	if len(s.expired) > 0 {
		time.AfterFunc(expiredGrace, s.leaveExpired)
	}
}
