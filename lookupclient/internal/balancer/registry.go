package balancer

import (
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// probationLookups is how many lookups a server must serve after being unhealthy before it
	// counts as near again.
	probationLookups = 3
	// reprobeInterval is the minimum time between probes of an unhealthy server.
	reprobeInterval = time.Second
)

// Registry tracks the latency and health of each server, and which server is the leader. It is
// safe for concurrent use.
type Registry struct {
	mu      sync.Mutex
	servers map[string]*serverStat // by address; bounded by the number of known servers
	leader  string                 // the leader's address; empty if unknown

	connected []readyServer // as of the latest pick
	sticky    stickyChoice
}

// serverStat is the state of one server.
type serverStat struct {
	latency      time.Duration // smoothed; zero until measured
	unhealthy    bool          // it stalled a lookup or was left, and has not recovered
	left         bool          // it has failed its last probe; implies unhealthy
	probedAt     time.Time     // when a probe last became due
	probation    int           // lookups that it must still serve before it can be near
	stalls       int           // times that it was marked unhealthy since it last served a lookup
	servedLookup bool
	responses    uint64 // number of responses of any kind
	messages     uint64 // number of messages of watches and other streams
}

// NewRegistry returns an empty Registry.
func NewRegistry() *Registry { return &Registry{servers: map[string]*serverStat{}} }

// Retain discards the state of all servers that are not in keep.
func (r *Registry) Retain(keep []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.servers, func(address string, _ *serverStat) bool { return !slices.Contains(keep, AddressOf(address)) })
}

// get returns the state of a server, creating it if necessary. The caller holds mu.
func (r *Registry) get(address string) *serverStat {
	x := r.servers[address]
	if x == nil {
		x = &serverStat{unhealthy: IsSpare(address)} // a spare may lead to the server that was left
		r.servers[address] = x
	}
	return x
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
// that is not a valid latency sample. The estimate rises by an eighth of the difference and falls
// by half of it, so one slow response has little effect.
func (r *Registry) ObserveLookup(address string, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.get(address)
	if took > 0 || x.unhealthy || x.probation > 0 || !x.servedLookup {
		r.sticky.valid = false
	}
	x.responses, x.probation, x.servedLookup = x.responses+1, max(0, x.probation-1), true
	x.unhealthy = x.left // a partitioned server serves some lookups too
	x.stalls = 0
	switch {
	case took <= 0:
	case x.latency == 0:
		x.latency = took
	case took < x.latency:
		x.latency -= (x.latency - took) / 2
	default:
		x.latency += (took - x.latency) / 8
	}
}

// ObserveResponse records any other response from a server.
func (r *Registry) ObserveResponse(address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.get(address).responses++
}

// markReady records that a server has passed a probe, and reports whether the client had left it.
func (r *Registry) markReady(address string) (hadLeft bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.get(address)
	hadLeft = x.left
	if x.unhealthy {
		x.unhealthy, x.left, r.sticky.valid = false, false, false
	}
	return hadLeft
}

// markLeft records that a server has failed a probe, and reports whether it had passed the last one.
func (r *Registry) markLeft(address string) (changed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.markUnhealthyLocked(address)
	if x.left {
		return false
	}
	x.left = true
	// What is known of its spares concerns earlier connections.
	maps.DeleteFunc(r.servers, func(e string, _ *serverStat) bool { return e != address && AddressOf(e) == address })
	return true
}

// HasLeft reports whether a server has failed its last probe.
func (r *Registry) HasLeft(address string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.servers[address]
	return x != nil && x.left
}

// left returns the servers that have failed their last probe.
func (r *Registry) left() (list []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for address, x := range r.servers {
		if x.left {
			list = append(list, address)
		}
	}
	slices.Sort(list)
	return list
}

// ObserveMessage records a message on a stream. It shows that the connection is alive, but not that
// calls get a timely response.
func (r *Registry) ObserveMessage(address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if x := r.servers[address]; x != nil { // a stream can outlast Retain
		x.messages++
	}
}

// received returns the numbers of responses and of stream messages from a server.
func (r *Registry) received(address string) (responses, messages uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.get(address)
	return x.responses, x.messages
}

// MarkUnhealthy records that a server has stalled a lookup or is not ready. The picker avoids the
// server until it reports ready or serves a lookup, and it is on probation after that.
func (r *Registry) MarkUnhealthy(address string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.markUnhealthyLocked(address)
}

func (r *Registry) markUnhealthyLocked(address string) *serverStat {
	x := r.get(address)
	x.unhealthy, x.probation, x.probedAt = true, probationLookups, time.Now()
	x.stalls++
	r.sticky.valid = false
	return x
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
	return r.get(address).claimProbe()
}

func (x *serverStat) claimProbe() bool {
	if time.Since(x.probedAt) < reprobeInterval {
		return false
	}
	x.probedAt = time.Now()
	return true
}

// dueForProbe returns the unhealthy servers that were not probed recently, and marks them as
// probed.
func (r *Registry) dueForProbe() (list []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for address, x := range r.servers {
		if x.unhealthy && x.claimProbe() {
			list = append(list, address)
		}
	}
	return list
}

// MinLatency returns the latency of the nearest server, or zero if none has been measured.
func (r *Registry) MinLatency() (best time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, x := range r.servers {
		if x.latency > 0 && (best == 0 || x.latency < best) {
			best = x.latency
		}
	}
	return best
}
