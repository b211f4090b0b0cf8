package lookupclient

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/balancer"
)

// discoverTimeout limits one Discover call.
const discoverTimeout = 2 * time.Second

// discoverServers fetches the server list from any healthy server. The call runs no hooks and has
// no span.
func (c *Conn) discoverServers() (*apiv1.Servers, bool) {
	if c.Cluster() == "" {
		return nil, false // the application's first call decides which cluster the client belongs to
	}
	ctx, cancel := context.WithTimeout((&balancer.Route{Stats: c.stats}).Context(c.ctx), discoverTimeout)
	defer cancel()
	var header metadata.MD
	resp, err := apiv1.NewClusterClient(c.cc).Discover(c.withClusterID(ctx), &apiv1.DiscoverRequest{}, grpc.Header(&header))
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return nil, false
	}
	if own, other := c.checkClusterID(header); err != nil || other != nil || !own {
		return nil, true
	}
	return resp.Servers, true
}

// initEndpoints creates the set of server addresses, and returns the resolver through which gRPC
// learns them. update makes gRPC choose its connections again.
func (c *Conn) initEndpoints() (_ resolver.Builder, update func()) {
	lookup := c.config.LookupHost
	if lookup == nil && c.config.Dial == nil {
		lookup = net.DefaultResolver.LookupHost
	}
	r := manual.NewBuilderWithScheme("berth")
	updating := make(chan struct{}, 1) // keeps an older state from overtaking a newer one
	update = func() {
		updating <- struct{}{}
		defer func() { <-updating }()
		c.retainServers(c.endpoints.All())
		r.UpdateState(c.endpoints.ResolverState())
	}
	c.endpoints = balancer.NewEndpointSet(balancer.EndpointConfig{
		Servers: c.config.Servers, ServersOnly: c.config.ServersOnly, Lookup: lookup, Discover: c.discoverServers, OnChange: update,
		HasLeft: c.stats.HasLeft, OnConnect: func(endpoint string) { c.prober.ProbeNew(endpoint) },
	})
	if !c.endpoints.HasNames() {
		r.InitialState(c.endpoints.ResolverState())
		return r, update
	}
	// gRPC builds the resolver on first use, and calls ResolveNow whenever a connection fails.
	r.BuildCallback = func(resolver.Target, resolver.ClientConn, resolver.BuildOptions) {
		go func() {
			c.endpoints.AwaitNames(c.ctx)
			update()
		}()
	}
	r.ResolveNowCallback = func(resolver.ResolveNowOptions) { c.endpoints.Resolve() }
	return r, update
}

// retainServers discards the state of all servers that are not in keep.
func (c *Conn) retainServers(keep []string) {
	c.dials.retain(keep)
	c.conns.Retain(keep)
	c.stats.Retain(keep)
}
