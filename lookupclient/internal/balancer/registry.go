package balancer

import (
	"slices"
	"sync"
	"time"
)

// Registry has one record for each endpoint that the client knows: see [server]. It is safe for
// concurrent use.
type Registry struct {
	mu      sync.Mutex
	servers map[string]*server // by endpoint; Retain bounds it
	leader  string             // where calls for the leader go; empty if unknown

	connected []readyServer // as of the latest pick
	sticky    stickyChoice
}

// NewRegistry returns an empty Registry.
func NewRegistry() *Registry { return &Registry{servers: map[string]*server{}} }

// record returns the record of an endpoint, and creates it if necessary. The caller holds mu.
func (r *Registry) record(endpoint string) *server {
	s := r.servers[endpoint]
	if s == nil {
		s = &server{endpoint: endpoint}
		r.servers[endpoint] = s
	}
	return s
}

// get is like record, for a caller that needs the server's health.
func (r *Registry) get(endpoint string) *server {
	s := r.record(endpoint)
	s.onFirstUse()
	return s
}

// Retain discards what was observed of all servers that are not in keep.
func (r *Registry) Retain(keep []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for endpoint, s := range r.servers {
		if slices.Contains(keep, AddressOf(endpoint)) {
			continue
		}
		s.onForget()
		s.dial = dialResult{}
		if !s.isInUse() {
			delete(r.servers, endpoint)
		}
	}
}

// SetLeader records whether the server at address is the leader.
func (r *Registry) SetLeader(address string, leads bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if leads {
		r.leader = address
	} else if r.leader == address {
		r.leader = ""
	}
}

// ObserveLookup records that a server has served a lookup. took is the round-trip time, or zero if
// that is not a valid latency sample.
func (r *Registry) ObserveLookup(address string, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.get(address)
	wasProven := s.health == healthHealthy && s.servedLookup
	if took > 0 || !wasProven { // the set of near servers may change
		r.sticky.valid = false
	}
	s.onLookup(took)
}

// ObserveResponse records any other response from a server.
func (r *Registry) ObserveResponse(address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.get(address).responses++
}

// ObserveMessage records a message on a stream. It shows that the connection is alive, but not that
// calls get a timely response.
func (r *Registry) ObserveMessage(address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.servers[address]; s != nil { // a stream can outlast Retain
		s.messages++
	}
}

// received returns the numbers of responses and of stream messages from a server.
func (r *Registry) received(address string) (responses, messages uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.get(address)
	return s.responses, s.messages
}

// MarkUnhealthy records that a call has stalled at a server.
func (r *Registry) MarkUnhealthy(address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.markUnhealthyLocked(address)
}

func (r *Registry) markUnhealthyLocked(address string) {
	r.get(address).onStall(time.Now())
	r.sticky.valid = false
}

// markReady records that a server has passed a probe, and reports whether the client had left it.
func (r *Registry) markReady(address string) (hadLeft bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.get(address)
	hadLeft = s.health == healthLeft
	if s.isAvoided() {
		r.sticky.valid = false
	}
	s.onProbePassed()
	return hadLeft
}

// markLeft records that a server has failed a probe, and reports whether it had passed the last one.
func (r *Registry) markLeft(address string) (changed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.get(address)
	hadLeft := s.health == healthLeft
	s.onProbeFailed(time.Now())
	r.sticky.valid = false
	if hadLeft {
		return false
	}
	for endpoint, spare := range r.servers {
		if endpoint != address && AddressOf(endpoint) == address {
			spare.onForget()
		}
	}
	return true
}

// HasLeft reports whether a server has failed its last probe.
func (r *Registry) HasLeft(address string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.servers[address]
	return s != nil && s.health == healthLeft
}

// left returns the servers that have failed their last probe.
func (r *Registry) left() (list []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for address, s := range r.servers {
		if s.health == healthLeft {
			list = append(list, address)
		}
	}
	slices.Sort(list)
	return list
}

// Stalls returns how often a server was marked unhealthy since it last served a lookup.
func (r *Registry) Stalls(address string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.get(address).stalls
}

// claimProbe reports whether a server was not probed recently, and if so marks it as probed.
func (r *Registry) claimProbe(address string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.get(address).claimProbe(time.Now())
}

// dueForProbe returns the avoided servers that were not probed recently, and marks them as probed.
func (r *Registry) dueForProbe() (list []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for address, s := range r.servers {
		if s.isAvoided() && s.claimProbe(time.Now()) {
			list = append(list, address)
		}
	}
	return list
}

// MinLatency returns the latency of the nearest server, or zero if none has been measured.
func (r *Registry) MinLatency() (best time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.servers {
		if s.latency > 0 && (best == 0 || s.latency < best) {
			best = s.latency
		}
	}
	return best
}
