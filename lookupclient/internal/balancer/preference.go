package balancer

import "time"

// This file ranks the connected servers for the picker.

// A server is near if its latency is at most twice the lowest latency plus nearSlack.
const nearSlack = 500 * time.Microsecond

// healthy narrows fits to the healthy servers or, if there are none, to those that the client has not
// left. A spare that is not healthy comes last, because it may be closed. The caller holds mu.
func (r *Registry) healthy(servers []readyServer, fits func(*readyServer) bool) func(*readyServer) bool {
	fits = narrow(servers, fits, func(s *readyServer) bool { return !IsSpare(s.address) || !r.get(s.address).isAvoided() })
	fits = narrow(servers, fits, func(s *readyServer) bool { return r.get(s.address).health != healthLeft })
	return narrow(servers, fits, func(s *readyServer) bool { return !r.get(s.address).isAvoided() })
}

// near narrows fits to the near servers. It prefers healthy servers that are not on probation.
// Among those, a server is near if its latency is close to the lowest or has not been measured. The
// caller holds mu.
func (r *Registry) near(servers []readyServer, fits func(*readyServer) bool) func(*readyServer) bool {
	proven := narrow(servers, r.healthy(servers, fits), func(s *readyServer) bool { return r.get(s.address).lookupsOwed == 0 })
	best := time.Duration(0)
	for i := range servers {
		if x := r.get(servers[i].address).latency; x > 0 && (best == 0 || x < best) && proven(&servers[i]) {
			best = x
		}
	}
	return func(s *readyServer) bool {
		return proven(s) && (best == 0 || r.get(s.address).latency <= 2*best+nearSlack)
	}
}

// leaderOrHealthy narrows fits to the leader if it is known and healthy, and otherwise to the
// healthy servers. The caller holds mu.
func (r *Registry) leaderOrHealthy(servers []readyServer, fits func(*readyServer) bool) func(*readyServer) bool {
	return narrow(servers, r.healthy(servers, fits), func(s *readyServer) bool { return s.address == r.leader })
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
