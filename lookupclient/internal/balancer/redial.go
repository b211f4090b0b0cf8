package balancer

import (
	"errors"
	"math/rand/v2"
	"time"
)

// This file spreads the TLS handshakes with a server that returns. gRPC redials at once and then every
// second, so that server would get those of all clients together, just when the members need the CPU time.

// The mean time until a client redials a server that it can do without. With only one working server,
// no lookup can be hedged, so a second one is more urgent.
const redialMean, urgentRedialMean = 8 * time.Second, 4 * time.Second

var errPostponed = errors.New("the server was lost, and other servers work: it is dialed again later")

// redial is what decides when a server is dialed again.
type redial struct {
	connected bool      // gRPC has a connection for the client's calls
	askedAt   time.Time // when that was lost, or gRPC has last asked to dial; zero unless it was lost
}

// postponeDial returns errPostponed if the client can do without a lost server for now.
func (e *EndpointSet) postponeDial(endpoint string) error {
	e.servers.mu.Lock()
	defer e.servers.mu.Unlock()
	r := &e.servers.record(endpoint).redial
	working := e.countWorkingLocked()
	if r.askedAt.IsZero() || working == 0 {
		return nil
	}
	mean := redialMean
	if working < workingMin {
		mean = urgentRedialMean
	}
	// Each moment has the same chance, so the dials are spread whenever the server returns.
	// After 1 s with a mean of 8 s, the chance is an eighth.
	waited := time.Since(r.askedAt)
	r.askedAt = time.Now()
	if rand.N(mean) < waited {
		return nil
	}
	return errPostponed
}

// countWorkingLocked returns how many configured servers are connected and get calls.
func (e *EndpointSet) countWorkingLocked() (count int) {
	for _, address := range e.configured {
		if s := e.servers.record(address); s.redial.connected && !s.isAvoided() {
			count++
		}
	}
	return count
}

// setRedial records that a connection is ready or lost.
func (r *Registry) setRedial(endpoint string, state redial) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.record(endpoint).redial = state
}

// forgetRedial makes a server that is no longer wanted start afresh, if it is wanted again.
func (r *Registry) forgetRedial(endpoint string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.servers[endpoint]; s != nil {
		s.redial = redial{}
	}
}
