package raftnode

import (
	"context"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	grpcpeer "google.golang.org/grpc/peer"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/connlimit"
)

const (
	// drainTimeout is how long calls in flight may delay a shutdown.
	drainTimeout = 3 * time.Second
	// drainQuiet is how long the gRPC port stays up after its last call, for the response to leave.
	// It matters only if a client does not close its connection when asked to.
	drainQuiet = 250 * time.Millisecond
)

// drain stops accepting calls and waits for those in flight, until ctx is done or drainTimeout has
// passed. It does not wait for a connection without a call, as net/http and gRPC would for five
// seconds.
func (s *servers) drain(ctx context.Context) {
	if s == nil {
		return
	}
	s.drained.Do(func() {
		ctx, cancel := context.WithTimeout(ctx, drainTimeout)
		defer cancel()
		s.health.Shutdown()
		s.unused.closeAll()
		var tasks sync.WaitGroup
		grpcDone, endGRPC := context.WithCancel(ctx)
		tasks.Go(func() {
			s.public.GracefulStop()
			endGRPC()
		})
		tasks.Go(func() {
			s.calls.awaitQuiet(grpcDone)
			s.public.Stop()
		})
		_ = s.http.Shutdown(ctx)
		s.forGateway.Stop()
		_ = s.http.Close()
		s.forGateway.GracefulStop() // waits for the handlers
		tasks.Wait()
	})
}

// callCounter counts the calls in flight on the gRPC port.
type callCounter struct{ active atomic.Int64 }

func (c *callCounter) unary(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	usage := markUsed(ctx)
	usage.Begin(false)
	defer usage.End(false)
	c.active.Add(1)
	defer c.active.Add(-1)
	return handler(ctx, req)
}

// stream does not count the streams of the health and reflection services: idle clients keep them
// open.
func (c *callCounter) stream(srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	usage := markUsed(s.Context())
	if !strings.HasPrefix(info.FullMethod, "/grpc.") {
		member := info.FullMethod == apiv1.Members_Session_FullMethodName
		usage.Begin(member)
		defer usage.End(member)
		c.active.Add(1)
		defer c.active.Add(-1)
	}
	return handler(srv, s)
}

// awaitQuiet waits until it has seen no call in flight for drainQuiet, or until ctx is done.
func (c *callCounter) awaitQuiet(ctx context.Context) {
	const poll = drainQuiet / 10
	for quiet := time.Duration(0); quiet <= drainQuiet; quiet += poll {
		if c.active.Load() > 0 {
			quiet = 0
		}
		select {
		case <-time.After(poll):
		case <-ctx.Done():
			return
		}
	}
}

// unusedConns tracks the connections of the public ports that have not carried a request yet.
// Neither server offers a way to interrupt them, and gRPC sends no GOAWAY to any client while one
// connection is in its handshake.
type unusedConns struct {
	table *connlimit.Table // has all connections

	mu     sync.Mutex
	closed bool
	conns  []*acceptedConn // oldest first
}

// acceptedConn is a connection in unusedConns. For gRPC it is also the connection's AuthInfo, which
// is how a call finds it.
type acceptedConn struct {
	credentials.AuthInfo
	conn     net.Conn
	accepted time.Time
	used     atomic.Bool
	usage    *connlimit.Usage

	identified sync.Once
	origin     *access.Origin
}

// add tracks a new connection. It drops those that either server has timed out by now, unless they
// have finished their handshake.
func (u *unusedConns) add(conn net.Conn) *acceptedConn {
	// Over TLS, net/http grants its timeout twice: for the handshake and for the header.
	const timeout = max(handshakeWait, 2*httpHeaderWait)
	c := &acceptedConn{conn: conn, accepted: time.Now(), usage: u.table.Usage(networkConn(conn))}
	u.mu.Lock()
	closed := u.closed
	for len(u.conns) > 0 && (u.conns[0].used.Load() || c.accepted.Sub(u.conns[0].accepted) > timeout) {
		u.conns[0], u.conns = nil, u.conns[1:]
	}
	u.conns = append(u.conns, c)
	u.mu.Unlock()
	if closed {
		_ = conn.Close()
	}
	return c
}

// closeAll closes the unused connections, and all that are accepted later.
func (u *unusedConns) closeAll() {
	u.mu.Lock()
	u.closed = true
	conns := slices.Clone(u.conns)
	u.mu.Unlock()
	for _, c := range conns {
		if !c.used.Load() {
			_ = c.conn.Close()
		}
	}
}

type acceptedConnKey struct{}

// httpContext is an [http.Server.ConnContext].
func (u *unusedConns) httpContext(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, acceptedConnKey{}, u.add(conn))
}

// markUsedByHTTP records that the connection of r has carried a request, and returns its usage.
func markUsedByHTTP(r *http.Request) *connlimit.Usage {
	if c, ok := r.Context().Value(acceptedConnKey{}).(*acceptedConn); ok {
		c.used.Store(true)
		return c.usage
	}
	return nil
}

// grpcOption makes a gRPC server report its connections. It uses the hook for credentials, because
// gRPC tunes only a bare *net.TCPConn, not one that a listener has wrapped.
func (u *unusedConns) grpcOption() grpc.ServerOption {
	return grpc.Creds(trackingCredentials{insecure.NewCredentials(), u}) // the listener does TLS
}

type trackingCredentials struct {
	credentials.TransportCredentials
	unused *unusedConns
}

// ServerHandshake implements [credentials.TransportCredentials].
func (t trackingCredentials) ServerHandshake(raw net.Conn) (conn net.Conn, _ credentials.AuthInfo, err error) {
	c := t.unused.add(raw)
	conn, c.AuthInfo, err = t.TransportCredentials.ServerHandshake(raw)
	return conn, c, err
}

// markUsed records that the connection of a gRPC call has carried a request, and returns its usage.
func markUsed(ctx context.Context) *connlimit.Usage {
	if p, ok := grpcpeer.FromContext(ctx); ok {
		if c, ok := p.AuthInfo.(*acceptedConn); ok {
			c.used.Store(true)
			return c.usage
		}
	}
	return nil
}
