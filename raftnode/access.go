package raftnode

import (
	"context"
	"crypto/tls"
	"net"

	grpcpeer "google.golang.org/grpc/peer"

	"github.com/berth/berth/raftnode/internal/access"
)

// connOrigin is the [access.Source] of the gRPC port.
func (n *Node) connOrigin(ctx context.Context) *access.Origin {
	p, _ := grpcpeer.FromContext(ctx)
	return n.originOf(p.AuthInfo.(*acceptedConn))
}

// originOf returns the origin of the calls on a connection that has finished its handshake.
func (n *Node) originOf(c *acceptedConn) *access.Origin {
	c.identified.Do(func() {
		c.origin = &access.Origin{Address: c.conn.RemoteAddr().String()}
		if certificates := connectionState(c.conn).PeerCertificates; len(certificates) > 0 {
			c.origin.Caller = access.Identify(certificates[0])
		}
	})
	return c.origin
}

// httpOriginContext adds the origin to the context of an HTTP request.
func (n *Node) httpOriginContext(ctx context.Context) context.Context {
	return access.NewContext(ctx, n.originOf(ctx.Value(acceptedConnKey{}).(*acceptedConn)))
}

// connectionState returns the TLS state of a connection, or the zero value without TLS.
func connectionState(c net.Conn) tls.ConnectionState {
	if logged, ok := c.(*tlsErrorConn); ok {
		c = logged.Conn
	}
	if secure, ok := c.(interface{ ConnectionState() tls.ConnectionState }); ok {
		return secure.ConnectionState()
	}
	return tls.ConnectionState{}
}
