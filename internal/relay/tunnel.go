package relay

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
)

// Hijack takes over the client's connection, and closes it when the request's context ends.
func (x *exchange) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffers, err := http.NewResponseController(x.client).Hijack()
	if err != nil {
		return nil, nil, err
	}
	ctx := x.in.Context()
	conn = WithRestartCode(conn, x.in, func() bool { return ctx.Err() != nil })
	return &clientConn{Conn: conn, early: buffers.Reader, ctx: ctx}, buffers, nil
}

// clientConn is an upgraded connection to the client.
type clientConn struct {
	net.Conn
	early *bufio.Reader // has what the client sent before the upgrade, which ReverseProxy would drop
	ctx   context.Context
}

// WriteTo copies what the client sends. ReverseProxy calls it once it has sent the response.
func (c *clientConn) WriteTo(w io.Writer) (int64, error) {
	context.AfterFunc(c.ctx, func() { _ = c.Close() })
	return copyIdle(w, io.MultiReader(io.LimitReader(c.early, int64(c.early.Buffered())), c.Conn))
}

func (c *clientConn) CloseWrite() error { return CloseWrite(c.Conn) }

// serverConn is an upgraded connection to the other server. WriteTo keeps [io.Copy] from holding
// a large buffer while it is idle.
type serverConn struct{ io.ReadWriteCloser }

func (c serverConn) WriteTo(w io.Writer) (int64, error) { return copyIdle(w, c) }
func (c serverConn) CloseWrite() error                  { return CloseWrite(c.ReadWriteCloser) }

// CloseWrite half-closes conn, or returns [errors.ErrUnsupported].
func CloseWrite(conn io.Writer) error {
	if c, ok := conn.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return errors.ErrUnsupported
}
