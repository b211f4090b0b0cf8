package lookupclient

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/balancer/base"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// balancerName is the name under which the balancer is registered with gRPC.
	balancerName = "berth_nearest"
	// One in exploreEvery lookups goes to any healthy server, so that all latencies stay measured.
	exploreEvery = 64
)

// gRPC's balancer registry is global, and may be changed only during initialization.
func init() {
	balancer.Register(fallbackBuilder{base.NewBalancerBuilder(balancerName, pickerBuilder{}, base.Config{})})
}

// route restricts which servers a call may go to, and records where it went. Use a new route for
// each attempt. The zero value selects all connected servers in round-robin order.
type route struct {
	Stats        *serverStats // if not nil, prefer healthy servers
	PreferNear   bool         // with Stats: prefer servers with low latency
	PreferLeader bool         // with Stats: prefer the leader, if it is known
	Avoid        string       // never use this address
	only         string       // use only this address
	last         bool         // the call will not be retried, so it must not fail over

	sent   atomic.Int32 // picks that have sent bytes, or still may
	chosen atomic.Pointer[string]
	onPick atomic.Pointer[func()] // if set, called each time a server is picked
}

// Server returns the address that the call went to, or "" if no server has been picked yet.
func (r *route) Server() string {
	if s := r.chosen.Load(); s != nil {
		return *s
	}
	return ""
}

// unsentError wraps the error of a call that was never written to a connection, so no server can
// have received it.
type unsentError struct{ error }

// Unwrap returns the wrapped error.
func (e unsentError) Unwrap() error { return e.error }

// GRPCStatus returns the status of the wrapped error.
func (e unsentError) GRPCStatus() *status.Status { return status.Convert(e.error) }

// WrapError returns the error of a finished call, marked as unsent if the call was never written to
// a connection.
func (r *route) WrapError(err error) error {
	if err == nil || r.sent.Load() > 0 {
		return err
	}
	return unsentError{err}
}

// maybeSent reports whether a failed call may have reached a server.
func maybeSent(err error) bool {
	var unsent unsentError
	return !errors.As(err, &unsent)
}

func (r *route) allows(s *readyServer) bool {
	return (r.only == "" || s.address == r.only) && (r.Avoid == "" || s.address != r.Avoid)
}

type routeKey struct{}

// Context returns a context whose calls use the route.
func (r *route) Context(ctx context.Context) context.Context {
	return context.WithValue(ctx, routeKey{}, r)
}

type pickerBuilder struct{}

// Build returns a picker for the connected servers.
func (pickerBuilder) Build(info base.PickerBuildInfo) balancer.Picker {
	p := &picker{}
	for sc, x := range info.ReadySCs {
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
	conn    balancer.SubConn
	address string
}

var errNoOtherServer = status.Error(codes.Unavailable, "no other server is connected")

// Pick selects a server according to the route in the call's context.
func (p *picker) Pick(info balancer.PickInfo) (balancer.PickResult, error) {
	r, _ := info.Ctx.Value(routeKey{}).(*route)
	if r == nil {
		r = &route{}
	}
	if len(p.servers) == 0 && r.only == "" {
		return balancer.PickResult{}, balancer.ErrNoSubConnAvailable // gRPC waits for a connection
	}
	s := p.choose(r, p.turn.Add(1))
	if s == nil {
		return balancer.PickResult{}, errNoOtherServer
	}
	r.chosen.Store(&s.address)
	if moved := r.onPick.Load(); moved != nil {
		(*moved)()
	}
	r.sent.Add(1)
	done := func(info balancer.DoneInfo) {
		if !info.BytesSent {
			r.sent.Add(-1)
		}
	}
	return balancer.PickResult{SubConn: s.conn, Done: done}, nil
}

// choose returns one of the connected servers that r allows, in round-robin order, or nil if there
// is none.
func (p *picker) choose(r *route, turn uint32) *readyServer {
	allowed := r.allows
	if d := r.Stats; d != nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		switch {
		case r.PreferLeader:
			allowed = d.leaderOrHealthy(p.servers, r.allows)
		case !r.PreferNear:
			allowed = d.healthy(p.servers, r.allows)
		case turn%exploreEvery == 0:
			allowed, turn = d.healthy(p.servers, r.allows), turn/exploreEvery // exploration is round-robin too
		default:
			allowed = d.near(p.servers, r.allows)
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
