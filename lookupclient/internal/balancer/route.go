package balancer

import (
	"context"
	"errors"
	"sync/atomic"

	"google.golang.org/grpc/status"
)

// Route restricts which servers a call may go to, and records where it went. Use a new route for
// each attempt. The zero value selects all connected servers in round-robin order.
type Route struct {
	Servers      *Registry // if not nil, prefer healthy servers
	PreferNear   bool      // with Servers: prefer servers with low latency
	PreferLeader bool      // with Servers: prefer the leader, if it is known
	Explore      bool      // with Servers: use the next healthy server, whatever its latency
	Avoid        string    // never use this address
	only         string    // use only this address

	sent   atomic.Int32 // picks that have sent bytes, or still may
	chosen atomic.Pointer[string]
	onPick atomic.Pointer[func()] // if set, called each time a server is picked
}

// Only returns a route that allows one server.
func Only(address string) *Route { return &Route{only: address} }

// SentTo records that the call has gone to a server without the picker, on a stream.
func (r *Route) SentTo(address string) {
	r.chosen.Store(&address)
	r.sent.Add(1)
}

// NotSent reverts [Route.SentTo] after the server has declined the call.
func (r *Route) NotSent() {
	r.chosen.Store(nil)
	r.sent.Add(-1)
}

// Server returns the address that the call went to, or "" if no server has been picked yet.
func (r *Route) Server() string {
	if s := r.chosen.Load(); s != nil {
		return *s
	}
	return ""
}

func (r *Route) allows(s *readyServer) bool {
	return (r.only == "" || s.address == r.only) && (r.Avoid == "" || s.address != r.Avoid)
}

type routeKey struct{}

// Context returns a context whose calls use the route.
func (r *Route) Context(ctx context.Context) context.Context {
	return context.WithValue(ctx, routeKey{}, r)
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
func (r *Route) WrapError(err error) error {
	if err == nil || r.sent.Load() > 0 {
		return err
	}
	return unsentError{err}
}

// MaybeSent reports whether a failed call may have reached a server.
func MaybeSent(err error) bool {
	_, ok := errors.AsType[unsentError](err)
	return !ok
}

// MarkUnsent marks err as the error of a call that no server can have accepted.
func MarkUnsent(err error) error { return unsentError{err} }
