package leaderdial

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// coverage is which servers have a kept connection, and where the others may be. Its methods choose
// the addresses for a search and for the standby. They read no clock, and do no I/O.
type coverage struct {
	via     map[string]string // the address of each kept connection, by the server's name
	leadsTo map[string]string // the server that each address has last led to
	listed  []string          // the address that each server advertises; empty before the first Welcome

	configured, discovered []string
}

// keptEndpoint names a kept connection in a search, as in "berth:7420#s2".
func keptEndpoint(address, server string) string { return address + "#" + server }

// splitEndpoint returns the parts of an endpoint. server is empty for a plain address.
func splitEndpoint(endpoint string) (address, server string) {
	address, server, _ = strings.Cut(endpoint, "#")
	return address, server
}

// missing returns how many servers have no connection.
func (c coverage) missing() int { return max(0, len(c.listed)-len(c.via)) }

// hasMajority reports whether most servers have a connection. One of them then belongs to the majority
// of any leader, so it can name that leader and relay to it. A new connection would add nothing.
func (c coverage) hasMajority() bool { return len(c.listed) > 0 && len(c.via) > len(c.listed)/2 }

// isInUse reports whether a kept connection has this address.
func (c coverage) isInUse(address string) bool {
	return slices.Contains(slices.Collect(maps.Values(c.via)), address)
}

// isExclusive reports whether exactly one server advertises address. Any other may be a load balancer.
func (c coverage) isExclusive(address string) bool {
	i := slices.Index(c.listed, address)
	return i >= 0 && !slices.Contains(c.listed[i+1:], address)
}

// leadsToKept reports whether address has last led to a server that has a connection.
func (c coverage) leadsToKept(address string) bool { return c.via[c.leadsTo[address]] != "" }

// isRedundant reports whether a new connection to address could only reach a server that has one.
func (c coverage) isRedundant(address string) bool {
	return c.isExclusive(address) && c.leadsToKept(address)
}

// serverAt returns the server whose kept connection can stand in for a new one to address, if there is one.
func (c coverage) serverAt(address string) string {
	if c.isRedundant(address) {
		return c.leadsTo[address]
	}
	return ""
}

// serverBehind returns the server that an endpoint has led to, or "" if it has never worked.
func (c coverage) serverBehind(endpoint string) string {
	address, server := splitEndpoint(endpoint)
	return cmp.Or(server, c.leadsTo[address])
}

// round returns the endpoints that a search asks for the leader: the kept connections, and without a
// majority also the configured addresses.
func (c coverage) round() (endpoints []string) {
	for _, server := range slices.Sorted(maps.Keys(c.via)) {
		endpoints = append(endpoints, keptEndpoint(c.via[server], server))
	}
	if c.hasMajority() {
		return endpoints
	}
	return append(endpoints, slices.DeleteFunc(slices.Clone(c.configured), c.isRedundant)...)
}

// reserve returns the addresses that a search dials if its round has found no leader.
func (c coverage) reserve(round []string) []string {
	if c.hasMajority() {
		return nil
	}
	return slices.DeleteFunc(slices.Concat(c.configured, c.discovered), func(address string) bool {
		return c.isRedundant(address) || slices.Contains(round, address)
	})
}

// endpointOf returns where to find a leader that another server has named. Behind NAT, a configured
// address works although the advertised one does not.
func (c coverage) endpointOf(leader Leader) string {
	if address, isKept := c.via[leader.Name]; isKept {
		return keptEndpoint(address, leader.Name)
	}
	for _, address := range c.configured {
		if leader.Name != "" && c.leadsTo[address] == leader.Name && !c.isInUse(address) {
			return address
		}
	}
	return leader.Address
}

// isLikely reports whether address probably leads to a server without a connection: it has done so
// before, or it is configured and has never led anywhere.
func (c coverage) isLikely(address string) bool {
	if c.leadsTo[address] == "" {
		return slices.Contains(c.configured, address)
	}
	return !c.leadsToKept(address) && !c.isInUse(address)
}

// hasUnlocated reports whether some server has neither a connection, nor an address of its own that has worked.
func (c coverage) hasUnlocated() bool {
	located := map[string]bool{}
	for address, server := range c.leadsTo {
		if c.via[server] == "" && !c.isInUse(address) {
			located[server] = true
		}
	}
	return c.missing() > len(located)
}

// guesses returns where such a server may be: behind a load balancer, or at a discovered address.
func (c coverage) guesses() (addresses []string) {
	for _, address := range c.configured {
		if !c.isExclusive(address) && c.leadsTo[address] != "" {
			addresses = append(addresses, address)
		}
	}
	for _, address := range c.discovered {
		if !c.isRedundant(address) {
			addresses = append(addresses, address)
		}
	}
	return addresses
}
