package balancer

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/berth/berth/internal/dnsname"
)

// This file lets a client connect while DNS is down. An outdated IP address is harmless, because TLS
// still verifies the name, and each call verifies the cluster.

const (
	// namesMax limits the names whose IP addresses are retained. It exceeds the size of any cluster.
	namesMax = 128
	// fallbackDelay is how long a dial by name may take before the last IP addresses are dialed too.
	fallbackDelay = 200 * time.Millisecond
)

// knownName is what the client retains about an address with a host name.
type knownName struct {
	targets    []string  // its last IP addresses, with the port
	lookedUpAt time.Time // when lookUpLocked last started a lookup
}

// nameLocked returns what is known of the name in address. At namesMax, it first forgets the names that
// are neither configured nor discovered, such as those in redirects.
func (e *EndpointSet) nameLocked(address string) *knownName {
	s := e.servers.record(address)
	if s.name != nil {
		return s.name
	}
	var named []*server
	for _, other := range e.servers.servers {
		if other.name != nil {
			named = append(named, other)
		}
	}
	if len(named) >= namesMax {
		for _, other := range named {
			if !slices.Contains(e.config.Servers, other.endpoint) && !slices.Contains(e.discovered, other.endpoint) {
				other.name = nil
			}
		}
	}
	s.name = &knownName{}
	return s.name
}

// expand is like [dnsname.Lookup.Expand], and retains the result.
func (e *EndpointSet) expand(address string) (endpoints []string, several bool) {
	ctx, cancel := context.WithTimeout(e.ctx, resolveTimeout)
	defer cancel()
	endpoints, several = e.config.Lookup.Expand(ctx, address)
	if len(endpoints) == 0 {
		return nil, false
	}
	targets := make([]string, len(endpoints))
	for i, endpoint := range endpoints {
		_, targets[i] = dnsname.Split(endpoint)
	}
	e.servers.mu.Lock()
	defer e.servers.mu.Unlock()
	e.nameLocked(address).targets = targets
	return endpoints, several
}

// resolves reports whether address has a host name that the set can look up.
func (e *EndpointSet) resolves(address string) bool {
	return e.config.Lookup != nil && dnsname.IsName(address)
}

// lookUpLocked looks up address in the background, unless it has done so within maxAge.
func (e *EndpointSet) lookUpLocked(address string, maxAge time.Duration) {
	if e.closed || !e.resolves(address) {
		return
	}
	if n := e.nameLocked(address); time.Since(n.lookedUpAt) >= maxAge {
		n.lookedUpAt = time.Now()
		e.tasks.Go(func() { e.expand(address) })
	}
}

// refreshNames keeps the IP addresses of all servers up to date. A member may dial a server for the
// first time when that becomes the leader.
func (e *EndpointSet) refreshNames() {
	e.servers.mu.Lock()
	defer e.servers.mu.Unlock()
	for _, address := range slices.Concat(e.config.Servers, e.discovered) {
		e.lookUpLocked(address, resolveMax)
	}
}

// lastTargets returns the last IP addresses of a name, and starts to refresh them.
func (e *EndpointSet) lastTargets(address string) []string {
	e.servers.mu.Lock()
	defer e.servers.mu.Unlock()
	e.lookUpLocked(address, resolveMin)
	return e.nameLocked(address).targets
}

// Dial calls dial with address. If that has a host name, and DNS fails or the dial is slow, Dial also
// tries the name's last IP addresses. It returns the first connection, or else the first error.
func (e *EndpointSet) Dial(
	ctx context.Context, address string, dial func(context.Context, string) (net.Conn, error),
) (net.Conn, error) {
	if !e.resolves(address) {
		return dial(ctx, address)
	}
	type result struct {
		conn net.Conn
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results, returned := make(chan result), make(chan struct{})
	defer close(returned)
	pending := 0
	start := func(target string) {
		pending++
		go func() {
			conn, err := dial(ctx, target)
			select {
			case results <- result{conn, err}:
			case <-returned:
				if err == nil {
					_ = conn.Close()
				}
			}
		}()
	}
	start(address)
	fallbacks, slow := e.lastTargets(address), time.After(fallbackDelay)
	var firstErr error
	for pending > 0 {
		select {
		case r := <-results:
			if r.err == nil {
				return r.conn, nil
			}
			pending--
			firstErr = cmp.Or(firstErr, r.err)
			if _, isDNS := errors.AsType[*net.DNSError](r.err); !isDNS {
				continue
			}
		case <-slow:
		}
		for _, target := range fallbacks {
			start(target)
		}
		fallbacks = nil
	}
	return nil, firstErr
}
