package balancer

import (
	"math/rand/v2"
	"time"
)

// exploreInterval is the minimum time between two exploring lookups of a client that pipelines its
// lookups. Each is a unary call that wakes an idle server, and costs as much as many others.
const exploreInterval = 50 * time.Millisecond

// stickyPeriod is how long a client's pipelined lookups go to one server before it chooses again.
const stickyPeriod = 250 * time.Millisecond

// stickyChoice is the server that gets a client's pipelined lookups. Sending them all to one server
// makes batches larger and wakes fewer processes. The choice is random among the near servers
// and lasts for stickyPeriod, so the load is still spread over time.
type stickyChoice struct {
	address  string // empty if there is none
	valid    bool   // false if the statistics have changed since address was chosen
	chosen   time.Time
	lookups  int // since the last exploration
	explored time.Time
	turn     uint32 // of the last exploration
}

// LookupServer returns the address for a pipelined lookup. If it returns "", the lookup should be a
// unary call, and explore is the value for [Route.Explore].
func (r *Registry) LookupServer(now time.Time) (address string, explore bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &r.sticky
	if now.Sub(s.chosen) >= stickyPeriod {
		s.address, s.valid, s.chosen = "", false, now
	}
	if !s.valid {
		s.address, s.valid = r.chooseSticky(), true
	}
	s.lookups++
	explorationDue := s.lookups >= exploreEvery && now.Sub(s.explored) >= exploreInterval
	if s.address != "" && explorationDue {
		s.lookups, s.explored = 0, now
		return "", true
	}
	return s.address, false
}

// chooseSticky keeps the current server while it is near. It chooses none until each near server
// has served a lookup, so that unary calls measure them first. The caller holds mu.
func (r *Registry) chooseSticky() string {
	isNear := r.near(r.connected, func(*readyServer) bool { return true })
	var near []string
	keep := false
	for i := range r.connected {
		if s := &r.connected[i]; isNear(s) {
			if !r.get(s.address).servedLookup {
				return ""
			}
			near, keep = append(near, s.address), keep || s.address == r.sticky.address
		}
	}
	switch {
	case keep:
		return r.sticky.address
	case len(near) == 0:
		return ""
	}
	return near[rand.N(len(near))]
}

// Leader returns the leader's address if it is known, healthy and connected, and otherwise "".
func (r *Registry) Leader() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.connected {
		if r.connected[i].address == r.leader && !r.get(r.leader).isAvoided() {
			return r.leader
		}
	}
	return ""
}
