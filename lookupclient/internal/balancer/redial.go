package balancer

import (
	"math/rand/v2"
	"time"
)

// This file spreads the TLS handshakes with a server that returns. gRPC redials at once and then every
// second, so that server would get those of all clients together, just when the members need the CPU time.

const (
	// A client that can do without a server redials it after a random time between these. The minimum leaves
	// the members time to resume, if that server was the leader. The maximum is two steps of a rolling restart.
	redialMin, redialMax = 2 * time.Second, 12 * time.Second
	// redialPatience is how long it waits if it avoids all servers that are connected. They may only be
	// electing a leader, or busy with the other clients' handshakes.
	redialPatience = 2 * time.Second
	// redialCheckEvery is how soon it notices that it can no longer do without the server.
	redialCheckEvery = 200 * time.Millisecond
)

// canPostponeRedial reports whether the client can do without a lost server for now.
func (e *EndpointSet) canPostponeRedial() bool {
	anyResponds, _ := e.describeConfigured()
	return e.config.SpreadRedials && anyResponds
}

// redialLater calls dial after a random time, or when the other servers have failed. It does not block.
func (e *EndpointSet) redialLater(dial func()) {
	workedAt := time.Now()
	due := workedAt.Add(redialMin + rand.N(redialMax-redialMin))
	var check func()
	check = func() {
		now := time.Now()
		anyResponds, anyWorks := e.describeConfigured()
		if anyWorks {
			workedAt = now
		}
		if anyResponds && now.Before(due) && now.Sub(workedAt) < redialPatience {
			time.AfterFunc(min(due.Sub(now), redialCheckEvery), check)
			return
		}
		dial()
	}
	check()
}

// describeConfigured reports whether a configured server is connected and keeps no caller waiting, and
// whether such a server also gets new calls.
func (e *EndpointSet) describeConfigured() (anyResponds, anyWorks bool) {
	e.servers.mu.Lock()
	defer e.servers.mu.Unlock()
	for _, address := range e.configured {
		if s := e.servers.record(address); s.connected && !s.keepsCallerWaiting() {
			anyResponds = true
			anyWorks = anyWorks || !s.isAvoided()
		}
	}
	return anyResponds, anyWorks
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

// setConnected records whether gRPC has a connection to endpoint for the client's calls.
func (r *Registry) setConnected(endpoint string, connected bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.servers[endpoint]; s != nil || connected { // a server that was forgotten needs no record
		r.record(endpoint).connected = connected
	}
}
