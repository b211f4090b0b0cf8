package service

import (
	"net"
	"time"

	"github.com/berth/berth/lookupclient"
)

// This file has the default durations of a service's stop. Together they take about 6s, which leaves a
// margin, because Docker by default kills a process 10s after it has sent SIGTERM.

const (
	handOverDefault = 5 * time.Second
	// balancerTime is how long after the signal a load balancer may still send requests.
	balancerTime = 5 * time.Second
	// peerTime is how long other processes may still forward requests to this one, after its member has
	// released the last identity.
	peerTime = time.Second
)

// handOver returns the value for the member's HandOver: the configured value, or else the default. Zero means
// no hand-over.
func (s *Service) handOver() time.Duration {
	switch s.Member.HandOver {
	case lookupclient.Never:
		return 0
	case 0:
		for _, k := range s.Member.Kinds {
			if k.Deactivate != nil || k.Run != nil {
				// These callbacks may save state when the activation stops. A hand-over would postpone that,
				// perhaps until the process is killed.
				return 0
			}
		}
		return handOverDefault
	}
	return s.Member.HandOver
}

// shutdownDelay is how long a stopping process keeps forwarding requests. The process continues until both
// times have passed: one counts from the signal, and the other from when the member has left. The zero value
// is no delay.
type shutdownDelay struct{ afterSignal, afterLeave time.Duration }

// shutdownDelay returns ShutdownDelay or its default, for a process whose users connect to listen.
func (s *Service) shutdownDelay(listen net.Addr) shutdownDelay {
	switch {
	case s.ShutdownDelay > 0:
		return shutdownDelay{afterLeave: s.ShutdownDelay}
	case s.ShutdownDelay == lookupclient.Never:
		return shutdownDelay{}
	case isLoopback(listen.String()): // development and tests, which have no load balancer to wait for
		return shutdownDelay{}
	}
	return shutdownDelay{afterSignal: balancerTime, afterLeave: peerTime}
}

// rest returns how much longer to forward requests after the member has left, if leaving took leaveTime.
func (d shutdownDelay) rest(leaveTime time.Duration) time.Duration {
	return max(d.afterSignal-leaveTime, d.afterLeave)
}
