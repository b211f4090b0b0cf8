package service

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/httpproxy"
)

// activity tells a slow service from one that hangs. It watches the connections that carry requests
// and hooks: whatever the service sends on them is progress. It is safe for concurrent use.
type activity struct {
	host           Host
	backlogTimeout time.Duration

	begin    time.Time
	lastRead atomic.Int64 // a duration since begin
	blocked  atomic.Int64 // likewise; see recordBlockingUpload
	waiting  atomic.Int64 // connections on which the agent was the last to send
	requests *Requests
}

// dial returns a watched connection to the service. A timeout means that its listen backlog is full,
// so dial retries for backlogTimeout, unless the request has ended.
func (a *activity) dial(ctx context.Context, network, address string) (net.Conn, error) {
	deadline := time.Now().Add(a.backlogTimeout)
	for {
		conn, err := a.host.DialService(ctx, network, address)
		if err == nil {
			return &watchedConn{Conn: conn, activity: a}, nil
		}
		ended := ctx.Err() != nil || !time.Now().Before(deadline)
		if ended || !os.IsTimeout(err) {
			return nil, err
		}
	}
}

func (a *activity) lastSent() time.Time { return a.begin.Add(time.Duration(a.lastRead.Load())) }

func (a *activity) hasSentSince(t time.Time) bool { return !a.lastSent().Before(t) }

// hasWork reports whether the service may be working on a request.
func (a *activity) hasWork() bool {
	return a.waiting.Load() > 0 || a.requests.Any(func(r *Request) bool { return !r.isSocket })
}

// recordBlockingUpload records that the service was reading an upload at t, and had no thread left
// for a health check. A hook then cannot get its turn either.
func (a *activity) recordBlockingUpload(t time.Time) { a.blocked.Store(int64(t.Sub(a.begin))) }

// WithSilenceLimit returns a context that is canceled once the service has sent nothing for limit.
// If other requests than the caller's are waiting, a long one may be ahead, so it adds the response
// timeout. The context ends after total in any case. All three count from the end of a blocking
// upload, if that is within uploadProgressMax.
func (s *Service) WithSilenceLimit(limit, total time.Duration) (context.Context, context.CancelFunc) {
	a := s.activity
	ctx, cancel := context.WithCancelCause(s.Context)
	begin := time.Since(a.begin)
	go func() {
		for left := limit; left > 0 && ctxtime.Wait(ctx, left); {
			turn := min(max(begin, time.Duration(a.blocked.Load())), begin+uploadProgressMax)
			waited := time.Since(a.begin) - turn
			if waited >= total {
				cancel(NoResponse(total))
			}
			left = limit - min(time.Since(a.lastSent()), waited)
			if left <= 0 && a.waiting.Load() > 1 {
				left += s.config.ResponseTimeout
			}
			left = min(left, total-waited)
		}
		cancel(NoResponse(limit))
	}()
	return ctx, func() { cancel(nil) }
}

// NoResponse returns the error for a timeout.
func NoResponse(timeout time.Duration) error {
	return fmt.Errorf("no response within %v: %w", timeout, os.ErrDeadlineExceeded)
}

// The states of a watchedConn.
const (
	connIdle int32 = iota
	connWaiting
	connClosed
)

type watchedConn struct {
	net.Conn
	activity *activity
	state    atomic.Int32
}

func (c *watchedConn) Write(p []byte) (int, error) {
	if c.state.CompareAndSwap(connIdle, connWaiting) {
		c.activity.waiting.Add(1)
	}
	return c.Conn.Write(p)
}

func (c *watchedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.activity.lastRead.Store(int64(time.Since(c.activity.begin)))
		if c.state.CompareAndSwap(connWaiting, connIdle) {
			c.activity.waiting.Add(-1)
		}
	}
	return n, err
}

func (c *watchedConn) Close() error {
	if c.state.Swap(connClosed) == connWaiting {
		c.activity.waiting.Add(-1)
	}
	return c.Conn.Close()
}

// CloseWrite lets a proxy pass on a half-close.
func (c *watchedConn) CloseWrite() error { return httpproxy.CloseWrite(c.Conn) }

// SyscallConn lets the pool check an idle connection.
func (c *watchedConn) SyscallConn() (syscall.RawConn, error) {
	if socket, ok := c.Conn.(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}
