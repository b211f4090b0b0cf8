// Package connpool is the agent's HTTP/1.1 transport to its service.
//
// net/http writes and parses the messages, but the pool decides which connections to reuse. An
// [http.Transport] pools a connection before its caller has seen the response, and passes each
// request through two more goroutines.
package connpool

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// idleTimeout is below the usual keep-alive timeouts. A request fails if the service closes the
	// connection just as it is sent, and a retry could run it twice. Connections are still reused
	// under load, and a new local one is cheap.
	idleTimeout = 20 * time.Millisecond
	idleMax     = 1024
)

// Pool is an [http.RoundTripper] for one service. All its fields are required. It is safe for
// concurrent use.
type Pool struct {
	// Dial connects to the service. The network and the address are empty.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Unread is usually [Unread].
	Unread func(net.Conn) int
	// Timeout limits each wait for the service, until the response's headers have arrived.
	Timeout time.Duration
	// OnPause reports why reuse has stopped, once the service responds again. One that has crashed
	// closes its connections without notice too. limit is zero if reuse will not resume.
	OnPause func(cause error, limit time.Duration)
	// Backlog is shared with whatever else connects to the service.
	Backlog *Backlog

	noContent, notModified probeBudget

	mu           sync.Mutex
	idle         []*conn // the most recently used is last
	unused       int     // how many of the first ones were already idle at the previous sweep
	sweeping     bool    // a sweep is scheduled
	pausedUntil  time.Time
	disabled     bool
	crowdedUntil time.Time // see watchForThread

	unreported atomic.Pointer[error] // the cause of the pause
}

// RoundTrip implements [http.RoundTripper], but may leave the request's body open. Like net/http, it
// repeats a safe request if the service closes a reused connection without a response. While reuse is
// paused, it does so for a new connection.
func (p *Pool) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx := req.Context()
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	c := p.take()
	if c != nil && req.Close {
		// A service that closes with unread data loses what it has not sent. A new connection has no
		// delayed acknowledgments that hold a response back.
		c.retire()
	} else if c != nil {
		resp, err := c.roundTrip(req, func(bool) {})
		if !isServiceFailure(ctx, err) {
			return resp, err
		}
		if c.hasStrayHead() {
			err = fmt.Errorf("%w: %w", errStrayBytes, err)
		}
		p.pause(err)
		if c.hasReceived() || !isRepeatable(req) {
			return nil, err
		}
	}
	return p.dialAndSend(req, c == nil && isRepeatable(req) && p.isPaused())
}

// isServiceFailure reports whether err means that the service closed the connection or sent bad headers.
func isServiceFailure(ctx context.Context, err error) bool {
	return err != nil && ctx.Err() == nil && !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, errBadRequest)
}

func (p *Pool) dialAndSend(req *http.Request, retry bool) (*http.Response, error) {
	cause := p.unreported.Load()
	leave := p.Backlog.Enter()
	socket, err := p.Dial(req.Context(), "", "")
	leave(false) // enter again, because a turn during the dial was of no use
	if err != nil {
		return nil, err
	}
	c := newConn(p, socket)
	if p.isPaused() {
		defer p.watchForThread(c).Stop()
	}
	resp, err := c.roundTrip(req, p.Backlog.Enter())
	if retry && isServiceFailure(req.Context(), err) && !c.hasReceived() {
		return p.dialAndSend(req, false)
	}
	if err == nil && cause != nil && p.unreported.Swap(nil) != nil {
		limit := reusePause
		if errors.Is(*cause, errStrayBytes) {
			limit = 0
		}
		p.OnPause(*cause, limit)
	}
	return resp, err
}

func hasBody(req *http.Request) bool { return req.Body != nil && req.Body != http.NoBody }

func isRepeatable(req *http.Request) bool {
	safe := []string{http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace}
	return !hasBody(req) && slices.Contains(safe, req.Method)
}

// take returns a usable idle connection, or nil.
func (p *Pool) take() *conn {
	c := p.pop()
	if c == nil {
		return nil
	}
	if err := c.checkIdle(); err != nil {
		c.close()
		p.pause(err)
		return nil
	}
	return c
}

// pop removes the most recent idle connection, if it may be reused. The sweep closes the others, so
// that a handler gets the same time to finish with and without reuse.
func (p *Pool) pop() *conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := len(p.idle) - 1
	if last < 0 || p.isPausedAt(p.idle[last].sent) {
		return nil
	}
	c := p.idle[last]
	p.idle = slices.Delete(p.idle, last, last+1)
	p.unused = min(p.unused, last)
	return c
}

// put adds c to the idle connections, or returns false.
func (p *Pool) put(c *conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) >= idleMax || p.needsThreadOf(c) {
		return false
	}
	p.idle = append(p.idle, c)
	if !p.sweeping {
		p.sweeping = true
		time.AfterFunc(idleTimeout/2, p.sweep)
	}
	return true
}

// needsThreadOf reports whether c must close now, because new connections wait for a thread. The
// caller holds mu.
func (p *Pool) needsThreadOf(c *conn) bool {
	if p.isPausedAt(c.sent) {
		return time.Now().Before(p.crowdedUntil)
	}
	return p.Backlog.claimTurn(c.sent)
}

// sweep closes the connections that were idle since the previous sweep, so requests need no timer.
func (p *Pool) sweep() {
	p.mu.Lock()
	expired := slices.Clone(p.idle[:p.unused])
	p.idle = slices.Delete(p.idle, 0, p.unused)
	p.unused = len(p.idle)
	p.sweeping = len(p.idle) > 0
	if p.sweeping {
		time.AfterFunc(idleTimeout/2, p.sweep)
	}
	p.mu.Unlock()
	for _, c := range expired {
		if err := c.checkIdle(); err != nil {
			p.pause(err)
		}
		p.Backlog.claimTurn(time.Now())
		c.retire()
	}
}

// CloseIdleConnections closes the connections that carry no request.
func (p *Pool) CloseIdleConnections() {
	p.mu.Lock()
	idle := p.idle
	p.idle, p.unused = nil, 0
	p.mu.Unlock()
	for _, c := range idle {
		c.close()
	}
}
