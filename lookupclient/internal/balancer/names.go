package balancer

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/internal/dnsname"
)

const (
	// A host name is resolved again every resolveMax while the client is in use, and at most every
	// resolveMin while connections fail.
	resolveMin, resolveMax = time.Second, 30 * time.Second
	// resolveWait is how long a caller waits for DNS before it uses the addresses that are known.
	resolveWait = 300 * time.Millisecond
	// resolveTimeout limits one lookup.
	resolveTimeout = 10 * time.Second
)

// HasNames reports whether any configured address has a host name that the set resolves.
func (e *EndpointSet) HasNames() bool {
	return e.config.Lookup != nil && slices.ContainsFunc(e.config.Servers, dnsname.IsName)
}

// Resolve starts to resolve the configured host names, unless that was done very recently. It does
// not block. The channel is closed when the latest lookups have finished, and is nil if there were
// none.
func (e *EndpointSet) Resolve() <-chan struct{} {
	e.servers.mu.Lock()
	defer e.servers.mu.Unlock()
	if e.closed || e.resolving || (e.resolved != nil && time.Since(e.resolvedAt) < resolveMin) || !e.HasNames() {
		return e.resolved
	}
	done := make(chan struct{})
	e.resolving, e.resolved, e.resolvedAt = true, done, time.Now()
	e.nextResolve.Store(int64(time.Since(e.start) + resolveMax))
	e.tasks.Go(func() {
		defer close(done)
		var lookups sync.WaitGroup
		for _, address := range e.config.Servers {
			lookups.Go(func() { e.resolveName(address) })
		}
		lookups.Wait()
		e.servers.mu.Lock()
		defer e.servers.mu.Unlock()
		e.resolving = false
	})
	return done
}

// AwaitNames calls Resolve, and waits briefly for the result.
func (e *EndpointSet) AwaitNames(ctx context.Context) {
	if done := e.Resolve(); done != nil {
		select {
		case <-done:
		case <-time.After(resolveWait):
		case <-ctx.Done():
		}
	}
}

// resolveName updates the endpoints of one configured address. If the lookup fails, they stay. Once
// a name has had several addresses, its endpoints remain pinned, so that a connection survives when
// the other addresses disappear.
func (e *EndpointSet) resolveName(address string) {
	endpoints, several := e.expand(address)
	e.servers.mu.Lock()
	s := e.servers.record(address)
	pins := several || s.pinned != nil
	changed := pins && len(endpoints) > 0 && !slices.Equal(endpoints, s.pinned)
	if changed {
		s.pinned = endpoints
		e.configured = e.expandConfiguredLocked()
	}
	e.servers.mu.Unlock()
	if changed {
		e.config.OnChange()
	}
}

// expandConfiguredLocked returns the configured addresses, with their pinned endpoints in place of names.
func (e *EndpointSet) expandConfiguredLocked() (endpoints []string) {
	for _, address := range e.config.Servers {
		if pinned := e.servers.record(address).pinned; pinned != nil {
			endpoints = append(endpoints, pinned...)
		} else {
			endpoints = append(endpoints, address)
		}
	}
	return endpoints
}

// Configured returns the endpoints of the configured addresses, in the form of package [dnsname].
// The caller must not modify the result.
func (e *EndpointSet) Configured() []string {
	e.servers.mu.Lock()
	defer e.servers.mu.Unlock()
	return e.configured
}
