package lookupclient

import (
	"slices"

	"google.golang.org/grpc/attributes"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/resolver"
)

// ResolverState returns the state to pass to gRPC. It lists the configured addresses, and has an
// attribute through which the balancer finds the discovered ones.
func (f *endpointSet) ResolverState() resolver.State {
	state := resolver.State{Attributes: attributes.New(endpointsKey{}, f)}
	for _, s := range f.usableConfigured() {
		state.Addresses = append(state.Addresses, resolverAddress(s))
	}
	return state
}

type endpointsKey struct{}

// fallbackBuilder builds fallbackBalancers.
type fallbackBuilder struct{ balancer.Builder }

// Build returns a balancer for cc.
func (b fallbackBuilder) Build(cc balancer.ClientConn, o balancer.BuildOptions) balancer.Balancer {
	n := &fallbackBalancer{subConns: map[string]*subConnState{}}
	n.Balancer = b.Builder.Build(&stateTrackingConn{cc, n}, o)
	return n
}

// fallbackBalancer wraps gRPC's base balancer. It connects to the configured servers, and also to
// the discovered ones while too few configured servers are reachable. gRPC serializes calls to it.
type fallbackBalancer struct {
	balancer.Balancer
	endpoints   *endpointSet
	state       balancer.ClientConnState
	subConns    map[string]*subConnState // by address
	useFallback bool                     // too few configured servers are reachable
}

// subConnState is the connection state of one server.
type subConnState struct {
	ready  bool // it is connected
	failed bool // a connection attempt failed, and none has succeeded since
}

// UpdateClientConnState applies a new address list.
func (n *fallbackBalancer) UpdateClientConnState(s balancer.ClientConnState) error {
	n.state = s
	n.endpoints, _ = s.ResolverState.Attributes.Value(endpointsKey{}).(*endpointSet)
	n.updateFallback()
	return n.connect()
}

// connect passes the addresses that should be in use to the base balancer.
func (n *fallbackBalancer) connect() error {
	s := n.state
	if n.useFallback && n.endpoints != nil {
		s.ResolverState.Addresses = slices.Clone(s.ResolverState.Addresses)
		for _, a := range n.endpoints.Discovered() {
			s.ResolverState.Addresses = append(s.ResolverState.Addresses, resolverAddress(a))
		}
	}
	return n.Balancer.UpdateClientConnState(s)
}

// onStateChange handles a state change of one connection.
func (n *fallbackBalancer) onStateChange(x *subConnState, state connectivity.State) {
	before := x.ready
	switch x.ready = state == connectivity.Ready; state {
	case connectivity.Ready:
		x.failed = false
	case connectivity.TransientFailure:
		x.failed = true
	}
	if n.endpoints == nil {
		return
	}
	if before && !x.ready && state != connectivity.Shutdown { // Shutdown means that this balancer closed it
		n.endpoints.connectionLost()
	}
	if n.updateFallback() {
		_ = n.connect() // fails only if there are no addresses
	}
}

// updateFallback recomputes useFallback, and reports whether it changed.
func (n *fallbackBalancer) updateFallback() bool {
	if n.endpoints == nil {
		return false
	}
	before := n.useFallback
	n.useFallback = n.needsFallback()
	n.endpoints.useFallback.Store(n.useFallback)
	return n.useFallback != before
}

// reachableMin is how many configured servers must be reachable for discovered ones to stay unused.
// If a client's only connected server vanishes, calls stall until that is detected, which can take
// as long as a lease.
const reachableMin = 2

// needsFallback reports whether fewer than reachableMin configured servers are reachable or, if
// only one is configured, whether it is unreachable. An address whose server was replaced does not
// count.
func (n *fallbackBalancer) needsFallback() bool {
	configured, reachable := n.endpoints.configured, 0
	for _, a := range configured {
		if x := n.subConns[a]; (x == nil || !x.failed) && !n.endpoints.replaced(a) {
			reachable++
		}
	}
	return reachable < min(reachableMin, len(configured))
}

// stateTrackingConn reports the state changes of each SubConn to a fallbackBalancer.
type stateTrackingConn struct {
	balancer.ClientConn
	balancer *fallbackBalancer
}

// NewSubConn creates a SubConn whose state is tracked.
func (c *stateTrackingConn) NewSubConn(to []resolver.Address, o balancer.NewSubConnOptions) (balancer.SubConn, error) {
	x, listener := &subConnState{}, o.StateListener
	o.StateListener = func(s balancer.SubConnState) {
		listener(s)
		c.balancer.onStateChange(x, s.ConnectivityState)
	}
	c.balancer.subConns[to[0].Addr] = x
	//lint:ignore SA1019 only passing several addresses is deprecated, and there is one.
	return c.ClientConn.NewSubConn(to, o)
}
