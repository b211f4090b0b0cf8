package leaderdial

import (
	"maps"
	"slices"
	"sync"
)

// keptConns holds at most one connection to each server. The key is the server's name, because a load
// balancer has one address for several servers, and a server can have several addresses.
// It is safe for concurrent use.
type keptConns struct {
	mu      sync.Mutex
	conns   map[string]*serverConn // by the server's name
	leadsTo map[string]string      // the server that each address has last led to
	listed  []string               // the address that each server advertises
}

func newKeptConns() *keptConns {
	return &keptConns{conns: map[string]*serverConn{}, leadsTo: map[string]string{}}
}

// add keeps c, unless the server has a connection that is not suspect. It reports whether it did.
func (k *keptConns) add(server string, c *serverConn) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.leadsTo[c.address] = server
	if old := k.conns[server]; old != nil {
		if !old.isSuspect() {
			return false
		}
		old.endWatch()
	}
	k.conns[server] = c
	return true
}

// remove does nothing unless c is kept.
func (k *keptConns) remove(c *serverConn) {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.conns, func(_ string, other *serverConn) bool { return other == c })
}

// acquire returns the connection to a server, or nil if it is missing or suspect. The caller must release it.
func (k *keptConns) acquire(server string) *serverConn {
	k.mu.Lock()
	defer k.mu.Unlock()
	c := k.conns[server]
	if c == nil || c.isSuspect() {
		return nil
	}
	c.users.Add(1)
	return c
}

// all returns the connections without acquiring them, so any may be closed already.
func (k *keptConns) all() []*serverConn {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Collect(maps.Values(k.conns))
}

// setListed records the advertised addresses. If they have changed, a server without a connection may have
// left the cluster, so its addresses are forgotten.
func (k *keptConns) setListed(addresses []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !slices.Equal(k.listed, addresses) {
		k.listed = addresses
		maps.DeleteFunc(k.leadsTo, func(_, server string) bool { return k.conns[server] == nil })
	}
}

// forgetAddresses forgets the addresses that are not in known, such as a server's previous IP address.
// Those of a server without a connection stay until it has one.
func (k *keptConns) forgetAddresses(known []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.leadsTo, func(address, server string) bool {
		c := k.conns[server]
		return c != nil && c.address != address && !slices.Contains(known, address)
	})
}

// describe returns a copy of what is kept and known. It omits suspect connections.
func (k *keptConns) describe() coverage {
	k.mu.Lock()
	defer k.mu.Unlock()
	via := map[string]string{}
	for server, c := range k.conns {
		if !c.isSuspect() {
			via[server] = c.address
		}
	}
	return coverage{via: via, leadsTo: maps.Clone(k.leadsTo), listed: k.listed}
}
