package service

import (
	"net"
	"net/netip"
	"time"

	"github.com/berth/berth/lookupclient"
)

// This file has the defaults of a stop. Together they take about 6s, because Docker kills a process after 10s.

const (
	handOverDefault = 5 * time.Second
	// balancerTime is how long after the signal a load balancer may still send requests.
	balancerTime = 5 * time.Second
	// peerTime is how long after the last release other processes may still forward requests.
	peerTime = time.Second
)

// handOver returns Member.HandOver or its default, which is zero for none.
func (s *Service) handOver() time.Duration {
	switch s.Member.HandOver {
	case lookupclient.Never:
		return 0
	case 0:
		for _, k := range s.Member.Kinds {
			if k.Deactivate != nil || k.Run != nil {
				return 0 // a hand-over would postpone their saves, perhaps until the process is killed
			}
		}
		return handOverDefault
	}
	return s.Member.HandOver
}

// shutdownDelay is how long a stopping process keeps forwarding requests. The zero value is no delay.
type shutdownDelay struct{ afterSignal, afterLeave time.Duration }

// shutdownDelay returns ShutdownDelay or its default, for a process whose users connect to listen.
func (s *Service) shutdownDelay(listen net.Addr) shutdownDelay {
	switch {
	case s.ShutdownDelay > 0:
		return shutdownDelay{afterLeave: s.ShutdownDelay}
	case s.ShutdownDelay == lookupclient.Never:
		return shutdownDelay{}
	case isLoopback(listen): // as in development, and in tests
		return shutdownDelay{}
	}
	return shutdownDelay{afterSignal: balancerTime, afterLeave: peerTime}
}

// rest returns how long to keep forwarding, if the member has needed leaveTime to leave.
func (d shutdownDelay) rest(leaveTime time.Duration) time.Duration {
	return max(d.afterSignal-leaveTime, d.afterLeave)
}

func isLoopback(address net.Addr) bool {
	parsed, err := netip.ParseAddrPort(address.String())
	return err == nil && parsed.Addr().IsLoopback()
}
