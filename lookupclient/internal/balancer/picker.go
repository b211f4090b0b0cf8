package balancer

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"

	grpcbalancer "google.golang.org/grpc/balancer"
	"google.golang.org/grpc/balancer/base"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// balancerName is the name under which the balancer is registered with gRPC.
	balancerName = "berth_nearest"
	// serviceConfig is the gRPC service config that selects this package's balancer.
	serviceConfig = `{"loadBalancingConfig":[{"` + balancerName + `":{}}]}`
	// One in exploreEvery lookups goes to any healthy server, so that all latencies stay measured.
	exploreEvery = 64
)

// gRPC's balancer registry is global, and may be changed only during initialization.
func init() {
	grpcbalancer.Register(fallbackBuilder{base.NewBalancerBuilder(balancerName, pickerBuilder{}, base.Config{})})
}

type pickerBuilder struct{}

// Build returns a picker for the connected servers.
func (pickerBuilder) Build(info base.PickerBuildInfo) grpcbalancer.Picker {
	p := &picker{}
	for sc, x := range info.ReadySCs {
		if wrapped, ok := sc.(*subConn); ok {
			sc = wrapped.SubConn // gRPC accepts only its own type
		}
		p.servers = append(p.servers, readyServer{sc, x.Address.Addr})
	}
	slices.SortFunc(p.servers, func(a, b readyServer) int { return strings.Compare(a.address, b.address) })
	p.turn.Store(rand.Uint32())
	return p
}

// picker selects the server for each call.
type picker struct {
	servers []readyServer
	turn    atomic.Uint32
}

type readyServer struct {
	conn    grpcbalancer.SubConn
	address string
}

// ErrNoOtherServer is the error of a call whose route allows none of the connected servers.
var ErrNoOtherServer = status.Error(codes.Unavailable, "no other server is connected")

// Pick selects a server according to the route in the call's context.
func (p *picker) Pick(info grpcbalancer.PickInfo) (grpcbalancer.PickResult, error) {
	r, _ := info.Ctx.Value(routeKey{}).(*Route)
	if r == nil {
		r = &Route{}
	}
	if len(p.servers) == 0 && r.only == "" {
		return grpcbalancer.PickResult{}, grpcbalancer.ErrNoSubConnAvailable // gRPC waits for a connection
	}
	s := p.choose(r, p.turn.Add(1))
	if s == nil {
		return grpcbalancer.PickResult{}, ErrNoOtherServer
	}
	r.chosen.Store(&s.address)
	if moved := r.onPick.Load(); moved != nil {
		(*moved)()
	}
	r.sent.Add(1)
	done := func(info grpcbalancer.DoneInfo) {
		if !info.BytesSent {
			r.sent.Add(-1)
		}
	}
	return grpcbalancer.PickResult{SubConn: s.conn, Done: done}, nil
}

// choose returns one of the connected servers that r allows, in round-robin order, or nil if there
// is none.
func (p *picker) choose(r *Route, turn uint32) *readyServer {
	allowed := r.allows
	if registry := r.Servers; registry != nil {
		registry.mu.Lock()
		defer registry.mu.Unlock()
		if !slices.Equal(registry.connected, p.servers) {
			registry.connected, registry.sticky.valid = p.servers, false
		}
		switch {
		case r.Explore:
			registry.sticky.turn++
			allowed, turn = registry.healthy(p.servers, r.allows), registry.sticky.turn
		case r.PreferLeader:
			allowed = registry.leaderOrHealthy(p.servers, r.allows)
		case !r.PreferNear:
			allowed = registry.healthy(p.servers, r.allows)
		case turn%exploreEvery == 0:
			allowed, turn = registry.healthy(p.servers, r.allows), turn/exploreEvery // exploration is round-robin too
		default:
			allowed = registry.near(p.servers, r.allows)
		}
	}
	count := uint32(0)
	for i := range p.servers {
		if allowed(&p.servers[i]) {
			count++
		}
	}
	if count == 0 {
		return nil
	}
	skip := turn % count
	for i := range p.servers {
		if !allowed(&p.servers[i]) {
			continue
		}
		if skip == 0 {
			return &p.servers[i]
		}
		skip--
	}
	return nil
}
