package route

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
)

type serverConnKey struct{}

// RememberConns lets [CloseConn] reach the server's connections. Call it before the server starts. It keeps
// the server's ConnContext.
func RememberConns(server *http.Server) {
	own := server.ConnContext
	server.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		if own != nil {
			ctx = own(ctx, conn)
		}
		return context.WithValue(ctx, serverConnKey{}, conn)
	}
}

// HasConn reports whether [CloseConn] has an effect.
func HasConn(ctx context.Context) bool { return ctx.Value(serverConnKey{}) != nil }

// CloseConn closes the connection of a request, if ctx has that.
func CloseConn(ctx context.Context) {
	conn, ok := ctx.Value(serverConnKey{}).(net.Conn)
	if !ok {
		return
	}
	if secure, isTLS := conn.(*tls.Conn); isTLS {
		conn = secure.NetConn() // TLS would first send an alert, which can block
	}
	_ = conn.Close()
}
