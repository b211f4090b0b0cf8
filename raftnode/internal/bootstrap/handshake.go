package bootstrap

import (
	"errors"
	"fmt"
	"net"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/raftnode/internal/membership"
	"github.com/berth/berth/raftnode/internal/port"
)

var _ port.Host = (*Bootstrapper)(nil)

// Self returns this server's side of a handshake.
func (a *Bootstrapper) Self() port.Greeting {
	id := a.server.Identity()
	return port.Greeting{Cluster: id.Cluster, Server: a.config.Name, Incarnation: id.Incarnation, Address: a.address}
}

// Greet returns the reply to the handshake of an incoming connection. It accepts a hello from any
// server, but other connections only from servers of this cluster.
func (a *Bootstrapper) Greet(kind port.Kind, from *port.Greeting) port.Greeting {
	name, reply := a.config.Name, a.Self()
	if kind == port.KindHello {
		a.observe(from, false)
		reply.Hello = a.encodeHello(a.isClone(from))
		return reply
	}
	reject := func(r port.Reason, format string, args ...any) port.Greeting {
		reply.Refused = &port.RefusedError{By: name, Reason: r, Detail: fmt.Sprintf(format, args...)}
		return reply
	}
	// Only Raft connections count as probes: gRPC keeps redialing a removed server for a while.
	if kind == port.KindRaft && from.Cluster != reply.Cluster && (from.To == name || membership.InSlot(from.To, a.config.Slot)) {
		a.probes.record(from.Server)
	}
	switch {
	case reply.Cluster == "":
		return reject(port.ReasonNoCluster, "%s has no cluster yet", name)
	case from.Cluster != reply.Cluster:
		return reject(port.ReasonOtherCluster, "%s belongs to cluster %s, but %s belongs to cluster %s", name, reply.Cluster, from.Server, from.Cluster)
	case from.To != name:
		return reject(port.ReasonOtherServer, "this server is %s", name)
	}
	incarnation, known, removed := a.lookupServer(from.Server)
	switch {
	case removed:
		return reject(port.ReasonRemoved, "%s was removed from the cluster", from.Server)
	case known && incarnation != from.Incarnation:
		return reject(port.ReasonOtherDisk, "%s is known with another disk", from.Server)
	}
	// Accept an unknown server. It may be new, or this server may be new and not have the log with
	// the registrations yet.
	a.observe(from, false)
	return reply
}

// lookupServer finds a server in the replicated state or, failing that, among the bootstrap servers.
func (a *Bootstrapper) lookupServer(name string) (incarnation string, known, removed bool) {
	if g := a.server.Group(); g != nil {
		if s, ok := g.View().Server(name); ok {
			return s.Incarnation, true, s.Removed
		}
	}
	for _, f := range a.server.Identity().BootstrapServers {
		if f.Server == name {
			return f.Incarnation, true, false
		}
	}
	return "", false, false
}

// IsKnown reports whether a server is a bootstrap server or is in the replicated state, even as removed.
func (a *Bootstrapper) IsKnown(name string) bool {
	_, known, _ := a.lookupServer(name)
	return known
}

// Resolve returns a server's Raft address. It prefers the address at which the server was last
// seen, then the one that it registered, then the one that it had as a bootstrap server.
func (a *Bootstrapper) Resolve(server string) (string, error) {
	if address := a.peers.address(server); address != "" {
		return address, nil
	}
	if g := a.server.Group(); g != nil {
		if s, ok := g.View().Server(server); ok && s.RaftAddress != "" {
			return s.RaftAddress, nil
		}
	}
	for _, f := range a.server.Identity().BootstrapServers {
		if f.Server == server {
			return f.Address, nil
		}
	}
	return "", fmt.Errorf("address of server %s is not known yet", server)
}

// Refused handles the rejection of an outgoing connection. It stops the server if the peer reports
// that it no longer belongs to the cluster.
func (a *Bootstrapper) Refused(err *port.RefusedError) {
	switch err.Reason {
	case port.ReasonRemoved:
		a.server.Stop(a.removedError(err.By))
	case port.ReasonOtherDisk:
		a.server.Stop(a.otherDiskError(err.By))
	}
}

// Garbage counts and logs a connection that did not come from a server.
func (a *Bootstrapper) Garbage(from net.Addr, err error) {
	a.config.OnGarbage()
	if errors.Is(err, port.ErrNotBerth) {
		a.config.Logger.Warn("rejected a connection to the Raft port: not a berth server", "from", from, "error", err)
	}
	if mtls.Failed(err) {
		host, _, _ := net.SplitHostPort(from.String())
		a.warn(host, "TLS handshake failed on the Raft port", "error", err)
	}
}
