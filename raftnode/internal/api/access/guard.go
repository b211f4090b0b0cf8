package access

import (
	"context"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/internal/throttle"
)

// Config configures a [Guard].
type Config struct {
	// Roles decides which role a caller has.
	Roles role.Policy
	// Secure indicates that the server uses TLS, so that each caller needs a role. Without TLS, no caller
	// has a role, and each may do everything.
	Secure bool
	// Logger receives the audit log.
	Logger hclog.Logger
	// LogInterval is the least time between two logged refusals of one caller and method.
	LogInterval time.Duration
}

// Guard enforces the roles on one server, and writes its audit log.
type Guard struct {
	config   Config
	refusals *throttle.Limiter[refusalKey]
}

// NewGuard returns a Guard.
func NewGuard(c Config) *Guard {
	return &Guard{config: c, refusals: throttle.New[refusalKey](c.LogInterval)}
}

// Identify returns the caller that a verified certificate describes.
func (g *Guard) Identify(c *x509.Certificate) Caller {
	r, kinds := g.config.Roles.Of(c)
	return Caller{ID: fitID(nameOf(c)), Role: r, Kinds: kinds}
}

// AdmitServer returns an error unless the holder of a verified certificate may take part in Raft.
func (g *Guard) AdmitServer(certificate *x509.Certificate) error {
	switch c := g.Identify(certificate); {
	case c.Role != role.Server:
		return fmt.Errorf("%s, but the Raft port needs role server", c.describe())
	case len(c.Kinds) > 0:
		return fmt.Errorf("caller %q is limited to kinds, but the Raft port needs all of them", c.ID)
	}
	return nil
}

// authorize checks a call that a client sent to this server.
func (g *Guard) authorize(c *Caller, method string, req any) error {
	lacksRole := c.Role == role.None && g.config.Secure
	if (c.Unknown || lacksRole) && needed(method) != role.None {
		return c.mayNotCall(method)
	}
	return c.Authorize(method, req)
}

// Do runs a client's call if its caller may make it, and audits the outcome. req may be nil.
func (g *Guard) Do(ctx context.Context, method string, req any, call func() error) error {
	o := originOf(ctx)
	err := g.authorize(&o.Caller, method, req)
	if err == nil {
		err = call()
	}
	g.audit(o, &auditedCall{method: method, req: req}, err)
	return err
}

// Unary is the unary interceptor for clients' calls.
func (g *Guard) Unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (resp any, err error) {
	o, call := originOf(ctx), &auditedCall{method: info.FullMethod, req: req}
	if err = g.authorize(&o.Caller, info.FullMethod, req); err == nil {
		resp, err = call.run(ctx, handler)
	}
	g.audit(o, call, err)
	return resp, err
}

// Stream is the stream interceptor for clients' calls.
func (g *Guard) Stream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	return g.Do(stream.Context(), info.FullMethod, nil, func() error { return handler(srv, stream) })
}

// UnaryForwarded is the unary interceptor for calls from other servers. It holds a forwarded call
// to the role that the first server determined. A call without a role is accepted: either the cluster has
// no TLS, or the other server makes the call for itself.
func (g *Guard) UnaryForwarded(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (resp any, err error) {
	o, call := originOf(ctx), &auditedCall{method: info.FullMethod, req: req}
	if err = o.Authorize(info.FullMethod, req); err == nil {
		resp, err = call.run(ctx, handler)
	}
	g.audit(o, call, err, "forwarded", true)
	return resp, err
}
