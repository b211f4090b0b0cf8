package httproute

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/berth/berth/internal/httpproxy"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/route"
)

// upgradedConn is a connection that a handler has hijacked. It is closed when the activation stops,
// also if the handler has passed it on and returned.
type upgradedConn struct {
	net.Conn
	raw        net.Conn
	activation *lookupclient.Activation
	unmarked   atomic.Bool // the response is yet to be written, and needs the owner's mark
	isCut      atomic.Bool // its handler has timed out
	closeOnce  sync.Once
	closed     chan struct{}
}

// newUpgradedConn wraps conn, and makes buffers use the result.
func newUpgradedConn(x *exchange, conn net.Conn, buffers *bufio.ReadWriter) *upgradedConn {
	c := &upgradedConn{raw: conn, activation: x.activation, closed: make(chan struct{})}
	c.Conn = httpproxy.WithRestartCode(conn, x.in, c.isStopping)
	c.unmarked.Store(x.marked)
	pending, _ := buffers.Peek(buffers.Reader.Buffered())
	buffers.Reader.Reset(io.MultiReader(bytes.NewReader(slices.Clone(pending)), c))
	_, _ = buffers.Peek(len(pending)) // callers rely on Buffered
	_ = buffers.Flush()
	buffers.Writer.Reset(c)
	cancel := x.cancelHandler
	if t := httpproxy.TunnelOf(x.in.Context()); t != nil {
		cancel = t.End // which does not retain the request
	}
	private.Of(c.activation).AddSockets(1)
	go func() {
		defer private.Of(c.activation).AddSockets(-1)
		if route.AwaitStreamEnd(private.Of(c.activation), c.closed, nil) {
			cancel()
			_ = c.Close()
		}
	}()
	return c
}

// holdForTunnel keeps a in use until t has closed. t may be nil.
func holdForTunnel(a *lookupclient.Activation, t *httpproxy.Tunnel) {
	if !t.IsOpen() {
		return
	}
	if release, err := private.Of(a).Hold(); err == nil {
		t.AfterClose(release)
	} else {
		t.Wait() // a is stopping, which ends t
	}
}

func (c *upgradedConn) isStopping() bool {
	select {
	case <-private.Of(c.activation).StopBegun():
		return true
	default:
		return c.isCut.Load() || c.activation.LeaseLeft() <= 0
	}
}

// Read and Write read the clock, so that a process that resumes after a pause serves no message.
func (c *upgradedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.activation.LeaseLeft() <= 0 {
		return 0, c.end()
	}
	return n, err
}

func (c *upgradedConn) Write(p []byte) (int, error) {
	if c.activation.LeaseLeft() <= 0 {
		return 0, c.end()
	}
	if c.unmarked.Swap(false) && bytes.HasPrefix(p, []byte("HTTP/1.1 101")) {
		// WebSocket libraries write the response themselves, without the writer's headers.
		if status, rest, ok := bytes.Cut(p, []byte("\r\n")); ok {
			if _, err := c.Conn.Write(slices.Concat(status, []byte("\r\n"+headerAccepted+": 1\r\n"), rest)); err != nil {
				return 0, err
			}
			return len(p), nil
		}
	}
	return c.Conn.Write(p)
}

func (c *upgradedConn) end() error {
	_ = c.Close()
	return route.ErrStreamEnded
}

func (c *upgradedConn) Close() error {
	c.closeOnce.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// CloseWrite lets a handler that is itself a proxy pass on a half-close.
func (c *upgradedConn) CloseWrite() error { return httpproxy.CloseWrite(c.Conn) }

// NetConn returns the underlying connection, as the method of a tls.Conn does.
func (c *upgradedConn) NetConn() net.Conn { return c.raw }
