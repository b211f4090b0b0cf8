package balancer

import (
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// A server is near if its latency is at most twice the lowest latency plus nearSlack.
	nearSlack = 500 * time.Microsecond
	// probationLookups is how many lookups a server must serve after being unhealthy before it
	// counts as near again.
	probationLookups = 3
	// reprobeInterval is the minimum time between probes of an unhealthy server.
	reprobeInterval = time.Second
)

// ServerStats tracks the latency and health of each server, and which server is the leader. It is
// safe for concurrent use.
type ServerStats struct {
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

// NewServerStats returns an empty ServerStats.
func NewServerStats() *ServerStats { return &ServerStats{servers: map[string]*serverStat{}} }

// Retain discards the state of all servers that are not in keep.
func (st *ServerStats) Retain(keep []string) {
	st.mu.Lock()
	defer st.mu.Unlock()
	maps.DeleteFunc(st.servers, func(address string, _ *serverStat) bool { return !slices.Contains(keep, AddressOf(address)) })
}

// get returns the state of a server, creating it if necessary. The caller holds mu.
func (st *ServerStats) get(address string) *serverStat {
	x := st.servers[address]
	if x == nil {
		x = &serverStat{unhealthy: IsSpare(address)} // a spare may lead to the server that was left
		st.servers[address] = x
	}
	return x
}

// healthy narrows fits to the healthy servers or, if there are none, to those that the client has not
// left. A spare that is not healthy comes last, because it may be closed. The caller holds mu.
func (st *ServerStats) healthy(servers []readyServer, fits func(*readyServer) bool) func(*readyServer) bool {
	fits = narrow(servers, fits, func(s *readyServer) bool { return !IsSpare(s.address) || !st.get(s.address).unhealthy })
	fits = narrow(servers, fits, func(s *readyServer) bool { return !st.get(s.address).left })
	return narrow(servers, fits, func(s *readyServer) bool { return !st.get(s.address).unhealthy })
}

// near narrows fits to the near servers. It prefers healthy servers that are not on probation.
// Among those, a server is near if its latency is close to the lowest or has not been measured. The
// caller holds mu.
func (st *ServerStats) near(servers []readyServer, fits func(*readyServer) bool) func(*readyServer) bool {
	proven := narrow(servers, st.healthy(servers, fits), func(s *readyServer) bool { return st.get(s.address).probation == 0 })
	best := time.Duration(0)
	for i := range servers {
		if x := st.get(servers[i].address).latency; x > 0 && (best == 0 || x < best) && proven(&servers[i]) {
			best = x
		}
	}
	return func(s *readyServer) bool {
		return proven(s) && (best == 0 || st.get(s.address).latency <= 2*best+nearSlack)
	}
}

// leaderOrHealthy narrows fits to the leader if it is known and healthy, and otherwise to the
// healthy servers. The caller holds mu.
func (st *ServerStats) leaderOrHealthy(servers []readyServer, fits func(*readyServer) bool) func(*readyServer) bool {
	return narrow(servers, st.healthy(servers, fits), func(s *readyServer) bool { return s.address == st.leader })
}

// SetLeader records whether the server at address is the leader.
func (st *ServerStats) SetLeader(address string, leads bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if leads {
		st.leader = address
	} else if st.leader == address {
		st.leader = ""
	}
}

// narrow returns a filter that accepts the servers that both allowed and narrower accept. If there
// is no such server, it returns allowed.
func narrow(servers []readyServer, allowed, narrower func(*readyServer) bool) func(*readyServer) bool {
	for i := range servers {
		if allowed(&servers[i]) && narrower(&servers[i]) {
			return func(s *readyServer) bool { return allowed(s) && narrower(s) }
		}
	}
	return allowed
}

// ObserveLookup records that a server has served a lookup. took is the round-trip time, or zero if
// that is not a valid latency sample. The estimate rises by an eighth of the difference and falls
// by half of it, so one slow response has little effect.
func (st *ServerStats) ObserveLookup(address string, took time.Duration) {
	st.mu.Lock()
	defer st.mu.Unlock()
	x := st.get(address)
	if took > 0 || x.unhealthy || x.probation > 0 || !x.servedLookup {
		st.sticky.valid = false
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
func (st *ServerStats) ObserveResponse(address string) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.get(address).responses++
}

// markReady records that a server has passed a probe, and reports whether the client had left it.
func (st *ServerStats) markReady(address string) (hadLeft bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	x := st.get(address)
	hadLeft = x.left
	if x.unhealthy {
		x.unhealthy, x.left, st.sticky.valid = false, false, false
	}
	return hadLeft
}

// markLeft records that a server has failed a probe, and reports whether it had passed the last one.
func (st *ServerStats) markLeft(address string) (changed bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	x := st.markUnhealthyLocked(address)
	if x.left {
		return false
	}
	x.left = true
	// What is known of its spares concerns earlier connections.
	maps.DeleteFunc(st.servers, func(e string, _ *serverStat) bool { return e != address && AddressOf(e) == address })
	return true
}

// HasLeft reports whether a server has failed its last probe.
func (st *ServerStats) HasLeft(address string) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	x := st.servers[address]
	return x != nil && x.left
}

// left returns the servers that have failed their last probe.
func (st *ServerStats) left() (list []string) {
	st.mu.Lock()
	defer st.mu.Unlock()
	for address, x := range st.servers {
		if x.left {
			list = append(list, address)
		}
	}
	slices.Sort(list)
	return list
}

// ObserveMessage records a message on a stream. It shows that the connection is alive, but not that
// calls get a timely response.
func (st *ServerStats) ObserveMessage(address string) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if x := st.servers[address]; x != nil { // a stream can outlast Retain
		x.messages++
	}
}

// received returns the numbers of responses and of stream messages from a server.
func (st *ServerStats) received(address string) (responses, messages uint64) {
	st.mu.Lock()
	defer st.mu.Unlock()
	x := st.get(address)
	return x.responses, x.messages
}

// MarkUnhealthy records that a server has stalled a lookup or is not ready. The picker avoids the
// server until it reports ready or serves a lookup, and it is on probation after that.
func (st *ServerStats) MarkUnhealthy(address string) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.markUnhealthyLocked(address)
}

func (st *ServerStats) markUnhealthyLocked(address string) *serverStat {
	x := st.get(address)
	x.unhealthy, x.probation, x.probedAt = true, probationLookups, time.Now()
	x.stalls++
	st.sticky.valid = false
	return x
}

// Stalls returns how often a server was marked unhealthy since it last served a lookup.
func (st *ServerStats) Stalls(address string) int {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.get(address).stalls
}

// claimProbe reports whether a server was not probed recently, and if so marks it as probed.
func (st *ServerStats) claimProbe(address string) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.get(address).claimProbe()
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
func (st *ServerStats) dueForProbe() (list []string) {
	st.mu.Lock()
	defer st.mu.Unlock()
	for address, x := range st.servers {
		if x.unhealthy && x.claimProbe() {
			list = append(list, address)
		}
	}
	return list
}

// MinLatency returns the latency of the nearest server, or zero if none has been measured.
func (st *ServerStats) MinLatency() (best time.Duration) {
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, x := range st.servers {
		if x.latency > 0 && (best == 0 || x.latency < best) {
			best = x.latency
		}
	}
	return best
}
