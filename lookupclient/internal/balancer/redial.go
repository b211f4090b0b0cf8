package balancer

import (
	"math/rand/v2"
	"time"
)

// This file spreads the TLS handshakes with a server that returns. gRPC redials at once and then every
// second, so that server would get those of all clients together, just when the members need the CPU time.
// The server's own queue for handshakes cannot put the members first, because it cannot tell their
// connections from those of other clients.

const (
	// failoverTime is how long a failover may keep the servers and the members busy.
	failoverTime = 2 * time.Second
	// redialSpread is the longest time that a redial waits outside failovers: two steps of a rolling restart.
	redialSpread = 10 * time.Second
	// redialTick is how soon a client notices that it can no longer do without a server.
	redialTick = 200 * time.Millisecond
)

// canPostponeRedial reports whether the client can do without a lost server for now.
func (e *EndpointSet) canPostponeRedial() bool {
	return e.config.SpreadRedials && e.describeConfigured().anyResponds
}

// redialLater calls dial after a random time, or when the other servers have failed. It does not block.
// The time does not run just after the loss of any server, because that may have been the leader.
func (e *EndpointSet) redialLater(dial func()) {
	left, workedAt := rand.N(redialSpread), time.Now()
	var tick func()
	tick = func() {
		others := e.describeConfigured()
		if time.Since(others.lostAt) > failoverTime {
			left -= redialTick
		}
		if others.anyWorks {
			workedAt = time.Now()
		}
		mayRecover := time.Since(workedAt) < failoverTime // they may only be electing a leader, or be busy
		if left > 0 && others.anyResponds && mayRecover {
			time.AfterFunc(redialTick, tick)
			return
		}
		dial()
	}
	time.AfterFunc(redialTick, tick)
}

// configuredState sums up the configured servers.
type configuredState struct {
	anyResponds bool      // one is connected, and keeps no caller waiting
	anyWorks    bool      // such a server also gets new calls
	lostAt      time.Time // when a connection has last ended
}

func (e *EndpointSet) describeConfigured() (state configuredState) {
	e.servers.mu.Lock()
	defer e.servers.mu.Unlock()
	for _, address := range e.configured {
		s := e.servers.record(address)
		if s.connected && !s.keepsCallerWaiting() {
			state.anyResponds = true
			state.anyWorks = state.anyWorks || !s.isAvoided()
		}
		if s.lostAt.After(state.lostAt) {
			state.lostAt = s.lostAt
		}
	}
	return state
}

// keepsCallerWaiting reports whether a unary call to s is slow. Streams do not count: each cache has one,
// and they all move in a failover.
func (s *server) keepsCallerWaiting() bool {
	if s.tenure != nil && len(s.tenure.waiting) > 0 {
		return true
	}
	for call := range s.waiting {
		if !call.isStream {
			return true
		}
	}
	return false
}

// noteConnected records that gRPC has a connection to endpoint for the client's calls.
func (r *Registry) noteConnected(endpoint string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.record(endpoint).connected = true
}

// noteLost records the end of that connection.
func (r *Registry) noteLost(endpoint string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.servers[endpoint]; s != nil { // a server that was forgotten needs no record
		s.connected, s.lostAt = false, time.Now()
	}
}
