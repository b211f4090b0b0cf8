package lookupclient

import (
	"net"
	"sync"

	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	"github.com/berth/berth/lookupclient/internal/balancer"
)

// initEndpoints creates the set of server addresses, and returns the resolver through which gRPC
// learns them.
func (c *Conn) initEndpoints() resolver.Builder {
	lookup := c.config.LookupHost
	if lookup == nil && c.config.Dial == nil {
		lookup = net.DefaultResolver.LookupHost
	}
	r := manual.NewBuilderWithScheme("berth")
	var mu sync.Mutex // keeps an older state from overtaking a newer one
	update := func() {
		mu.Lock()
		defer mu.Unlock()
		c.retainServers(c.endpoints.All())
		r.UpdateState(c.endpoints.ResolverState())
	}
	c.endpoints = balancer.NewEndpointSet(balancer.EndpointConfig{
		Servers: c.config.Servers, ServersOnly: c.config.ServersOnly, Lookup: lookup, Discover: c.discoverServers, OnChange: update,
	})
	if !c.endpoints.HasNames() {
		r.InitialState(c.endpoints.ResolverState())
		return r
	}
	// gRPC builds the resolver on first use, and calls ResolveNow whenever a connection fails.
	r.BuildCallback = func(resolver.Target, resolver.ClientConn, resolver.BuildOptions) {
		go func() {
			c.endpoints.AwaitNames(c.ctx)
			update()
		}()
	}
	r.ResolveNowCallback = func(resolver.ResolveNowOptions) { c.endpoints.Resolve() }
	return r
}
