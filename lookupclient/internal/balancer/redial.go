package balancer

import (
	"math/rand/v2"
	"time"
)

// This file spreads the connections to a server that returns. gRPC redials every second, so that server
// would get the TLS handshakes of all clients at once, just when the members may need its CPU time.

// redialSpread is the longest that a dial is postponed. With gRPC's own backoff, a client returns within 5 s.
const redialSpread = 3500 * time.Millisecond

// postponeDial returns the error of the last dial if the client can do without a failed server for now.
// Otherwise it returns nil, and the caller must dial.
func (e *EndpointSet) postponeDial(endpoint string) error {
	e.servers.mu.Lock()
	defer e.servers.mu.Unlock()
	s, now := e.servers.record(endpoint), time.Now()
	if s.dial.err != nil && now.Before(s.redialAt) && e.countWorkingLocked() >= workingMin {
		return s.dial.err
	}
	s.redialAt = now.Add(rand.N(redialSpread))
	return nil
}

// countWorkingLocked returns how many configured servers are connected and get calls.
func (e *EndpointSet) countWorkingLocked() (count int) {
	for _, address := range e.configured {
		if s := e.servers.record(address); s.connected && !s.isAvoided() {
			count++
		}
	}
	return count
}

func (r *Registry) setConnected(endpoint string, connected bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.record(endpoint).connected = connected
}
