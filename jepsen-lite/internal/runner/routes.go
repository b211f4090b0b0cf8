package runner

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/jepsen-lite/internal/switchnet"
	"github.com/berth/berth/jepsen-lite/internal/workload"
)

// This file has the ways in which the callers of an availability scenario find the servers: every
// address, one address, or only a load balancer.

const (
	// balancerHost runs the load balancer. balancedHost runs the test process's callers behind it.
	balancerHost, balancedHost = "lb", "lb-clients"
	// oneAddressMember is given only the first server, and balancedMember only the load balancer.
	oneAddressMember, balancedMember = "m2", "m3"
	// balancerConnectTimeout is how long the load balancer waits for a server to accept a connection.
	balancerConnectTimeout = 500 * time.Millisecond
)

// balancerAddress returns the address of the load balancer.
func (h *hosts) balancerAddress() string {
	return net.JoinHostPort(h.publicName(balancerHost), strconv.Itoa(grpcPort))
}

// isBalancedMember reports whether the named process is a member that reaches only the load balancer.
func (h *hosts) isBalancedMember(name string) bool {
	return h.hasBalancedMember && name == balancedMember
}

// applyBalancer changes a link of a host that is behind the load balancer. Such a host reaches no
// server. It is next to the load balancer, so its round trip to a server is that of the site.
func (h *hosts) applyBalancer(from, to string, l *switchnet.Link) {
	behind := func(name string) bool { return name == balancedHost || h.isBalancedMember(name) }
	if h.balanced && (behind(from) || behind(to)) {
		l.Delay = 0
		l.Cut = slices.Contains(h.servers, from) || slices.Contains(h.servers, to)
	}
}

// startBalancer starts a load balancer that passes TCP through. It takes the servers in turn, and
// skips one that does not accept the connection. It has no health check.
func (k *cluster) startBalancer() error {
	var turn atomic.Int64
	dial := k.dial(balancerHost)
	k.balancer = &proxy{host: k.site(balancerHost), port: grpcPort, connect: func(ctx context.Context) (conn net.Conn, err error) {
		servers := k.currentServers()
		first := int(turn.Add(1))
		for i := range servers {
			attempt, cancel := context.WithTimeout(ctx, balancerConnectTimeout)
			conn, err = dial(attempt, "tcp", servers[(first+i)%len(servers)].grpc)
			cancel()
			if err == nil {
				break
			}
		}
		return conn, err
	}}
	return k.balancer.start()
}

// serverAddresses returns the addresses that the named process is given.
func (k *cluster) serverAddresses(name string) (addresses []string) {
	for _, s := range k.currentServers() {
		addresses = append(addresses, s.grpc)
	}
	switch {
	case k.config.Scenario.Available && name == oneAddressMember:
		return addresses[:1]
	case k.isBalancedMember(name):
		return []string{k.balancerAddress()}
	}
	return addresses
}

// routes returns the routes of the callers in the test process, if the scenario has them. Each
// server is the one address of a caller, so every fault hits one. As many use the load balancer.
func (k *cluster) routes() []workload.Route {
	if !k.balanced {
		return nil
	}
	direct, balanced := k.dial(nemesis.ClientsHost), k.dial(balancedHost)
	routes := []workload.Route{{Name: "all", Servers: k.serverAddresses(nemesis.ClientsHost), Dial: direct}}
	for i, s := range k.currentServers() {
		routes = append(routes,
			workload.Route{Name: s.Name, Servers: []string{s.grpc}, Dial: direct},
			workload.Route{Name: fmt.Sprint(balancerHost, i+1), Servers: []string{k.balancerAddress()}, Dial: balanced})
	}
	return routes
}

// faultWorld returns the world in which faults choose their targets.
func (k *cluster) faultWorld() nemesis.World {
	if k.balanced {
		return directWorld{k}
	}
	return k
}

// directWorld leaves out the member behind the load balancer, which has no path to a server to lose.
type directWorld struct{ *cluster }

// Members returns the members that reach the servers directly.
func (w directWorld) Members() []string {
	return slices.DeleteFunc(w.cluster.Members(), w.isBalancedMember)
}
