package agent

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/httpproxy"
	"github.com/berth/berth/internal/streams"
)

const (
	// refusalsMax is how many connections beyond the limit may wait for their 503. Others are closed.
	refusalsMax = 256
	// refusalTimeout and refusalBytes limit what such a connection costs.
	refusalTimeout, refusalBytes = time.Second, 1 << 20

	refusal = "HTTP/1.1 503 Service Unavailable\r\n" +
		"Connection: close\r\n" +
		"Retry-After: 1\r\n" +
		"Content-Length: 34\r\n\r\n" +
		"berth agent: too many connections\n"
)

// limitListener refuses connections beyond a limit. Unlike http.Server, it also counts WebSockets.
type limitListener struct {
	net.Listener
	limit  int64
	secure bool // clients expect TLS, and could not read a refusal
	report *reporter

	open, refusing atomic.Int64
	emptied        chan struct{} // signals that open has been zero
}

// Accept implements [net.Listener].
func (l *limitListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if l.open.Load() < l.limit {
			l.open.Add(1)
			l.report.connections.Inc()
			return &countedConn{Conn: conn, listener: l}, nil
		}
		l.report.refused(l.Addr())
		if l.secure || l.refusing.Load() >= refusalsMax {
			_ = conn.Close()
			continue
		}
		l.refusing.Add(1)
		go l.refuse(conn)
	}
}

// refuse reads the request, because closing a connection with unread data would discard the response.
func (l *limitListener) refuse(conn net.Conn) {
	defer l.refusing.Add(-1)
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(refusalTimeout))
	in := io.LimitReader(conn, refusalBytes)
	if _, err := http.ReadRequest(bufio.NewReader(in)); err == nil {
		_, _ = io.WriteString(conn, refusal)
		_ = httpproxy.CloseWrite(conn)
		_, _ = io.Copy(io.Discard, in)
	}
}

// countedConn is a TCP connection that counts against its listener's limit until it is closed.
type countedConn struct {
	net.Conn
	listener *limitListener
	closed   sync.Once
}

func (c *countedConn) Close() error {
	c.closed.Do(func() {
		if c.listener.open.Add(-1) == 0 {
			select {
			case c.listener.emptied <- struct{}{}:
			default:
			}
		}
		c.listener.report.connections.Dec()
	})
	return c.Conn.Close()
}

// CloseWrite lets a proxy pass on a half-close.
func (c *countedConn) CloseWrite() error { return httpproxy.CloseWrite(c.Conn) }

// NetConn returns the wrapped connection.
func (c *countedConn) NetConn() net.Conn { return c.Conn }

// streamLimitListener applies the limit of a [limitListener] to the streams inside its connections, each of
// which costs as much memory as a connection.
type streamLimitListener struct {
	net.Listener
	limit  int64
	report *reporter
	open   atomic.Int64
}

// Accept implements [net.Listener].
func (l *streamLimitListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		stream, isStream := conn.(*streams.Stream)
		if !isStream {
			return conn, err
		}
		if l.open.Load() >= l.limit {
			l.report.refused(l.Addr())
			_ = stream.Close() // the peer's dial fails, so it has sent no request
			continue
		}
		l.open.Add(1)
		l.report.connections.Inc()
		stream.AfterClose(func() {
			l.open.Add(-1)
			l.report.connections.Dec()
		})
		return stream, nil
	}
}
