package agent

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"os"
	"syscall"
	"time"
)

// responseHeaderBytesMax is the default of [http.Transport].
const responseHeaderBytesMax = 10 << 20

// getConn is a connection of a [getPool].
type getConn struct {
	pool   *getPool
	conn   net.Conn
	socket syscall.RawConn  // nil if conn is not a socket
	limit  io.LimitedReader // between conn and in
	in     *bufio.Reader
	out    *bufio.Writer
}

func newGetConn(pool *getPool, conn net.Conn) *getConn {
	c := &getConn{pool: pool, conn: conn, limit: io.LimitedReader{R: conn}, out: bufio.NewWriter(conn)}
	c.in = bufio.NewReader(&c.limit)
	if watched, ok := conn.(*watchedConn); ok {
		conn = watched.Conn
	}
	if socket, ok := conn.(syscall.Conn); ok {
		c.socket, _ = socket.SyscallConn() // fails only for a nil connection
	}
	return c
}

func (c *getConn) close() { _ = c.conn.Close() }

// isQuiet reports whether the service has neither closed c nor sent anything since its last
// response. Another client would get such bytes as its response.
func (c *getConn) isQuiet() bool {
	quiet := c.in.Buffered() == 0
	if quiet && c.socket != nil {
		_ = c.socket.Control(func(fd uintptr) {
			_, err := syscall.Read(int(fd), make([]byte, 1)) // Go's sockets do not block
			quiet = err == syscall.EAGAIN
		})
	}
	return quiet
}

// closedSilently reports whether an error of roundTrip means that c broke before any response.
func (c *getConn) closedSilently(err error) bool {
	return c.limit.N == responseHeaderBytesMax && !errors.Is(err, os.ErrDeadlineExceeded)
}

// roundTrip sends req. At the end of the response, c is closed or returns to its pool.
func (c *getConn) roundTrip(req *http.Request) (*http.Response, error) {
	ctx := req.Context()
	body := &getBody{conn: c, ctx: ctx, stopWatch: context.AfterFunc(ctx, c.close)}
	c.limit.N = responseHeaderBytesMax
	_ = c.conn.SetDeadline(time.Now().Add(c.pool.settings.ResponseHeaderTimeout))
	resp, err := c.exchange(req)
	if err != nil {
		body.finish(false)
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	c.limit.N = math.MaxInt64
	_ = c.conn.SetDeadline(time.Time{})
	body.source = resp.Body
	body.keepAlive = !resp.Close && resp.StatusCode >= http.StatusOK && !declaresStrayBody(resp)
	if resp.Body == http.NoBody {
		body.finish(true)
	} else {
		resp.Body = body
	}
	return resp, nil
}

// exchange writes req, and reads the headers of its final response.
func (c *getConn) exchange(req *http.Request) (*http.Response, error) {
	err := req.Write(c.out)
	// If the connection has failed, the service may have responded first, as to oversized headers.
	if broken := c.out.Flush() != nil; err != nil && !broken {
		return nil, err
	}
	for {
		resp, err := http.ReadResponse(c.in, req)
		if err != nil || resp.StatusCode/100 != 1 || resp.StatusCode == http.StatusSwitchingProtocols {
			return resp, err
		}
		if trace := httptrace.ContextClientTrace(req.Context()); trace != nil && trace.Got1xxResponse != nil {
			if err := trace.Got1xxResponse(resp.StatusCode, textproto.MIMEHeader(resp.Header)); err != nil {
				return nil, err
			}
		}
	}
}

// getBody is the body of a response on a getConn. It is not safe for concurrent use.
type getBody struct {
	source    io.Reader
	conn      *getConn // nil after finish
	ctx       context.Context
	stopWatch func() bool // returns false if ctx has closed the connection
	keepAlive bool
}

func (b *getBody) Read(p []byte) (int, error) {
	n, err := b.source.Read(p) // after io.EOF, it no longer uses the connection
	if err == io.EOF {
		b.finish(true)
	} else if err != nil {
		b.finish(false)
		err = cmp.Or(context.Cause(b.ctx), err)
	}
	return n, err
}

// Close does not close the source, which would read the rest of the response.
func (b *getBody) Close() error {
	b.finish(false)
	return nil
}

func (b *getBody) finish(complete bool) {
	switch {
	case b.conn == nil:
	case b.stopWatch() && complete && b.keepAlive:
		b.conn.pool.put(b.conn)
	default:
		b.conn.close()
	}
	b.conn = nil
}
