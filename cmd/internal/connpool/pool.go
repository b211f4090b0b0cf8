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

// Pool is an [http.RoundTripper] for one service. All its fields are required. It is safe for
// concurrent use.
type Pool struct {
	// Dial connects to the service. The network and the address are empty.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Unread is usually [Unread].
	Unread func(net.Conn) int
	// IsUnaccepted is usually [IsUnaccepted].
	IsUnaccepted func(net.Conn) bool
	// Timeout limits each wait for the service, until the response's headers have arrived.
	Timeout time.Duration
	// OnStrayBytes reports that reuse has ended. It must not block.
	OnStrayBytes func(error)

	disabled atomic.Bool

	mu           sync.Mutex
	idle         []*conn // the most recently used is last
	sweeper      *time.Timer
	nextSweep    time.Time
	pausedUntil  time.Time
	keepsIdle    bool // the service has left an idle connection open
	restWasClean bool // a connection has rested, and got no body
	keepAlive    keepAlive
	backlog      backlog
	queue        queue
	unread       map[net.Conn]time.Time // new connections, and by when the service should read each
	crowdedUntil time.Time
}

// RoundTrip implements [http.RoundTripper], but may leave the request's body open. Like net/http, it
// repeats a safe request if the service closes a reused connection without a response. While reuse is
// off, the pool does so for a new connection.
func (p *Pool) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, repeatable := req.Context(), isRepeatable(req)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	c, usable, err := p.take(ctx, repeatable, req.Close)
	if err != nil {
		return nil, err
	}
	// A service that closes with unread data loses what it has not sent. A new connection has no
	// delayed acknowledgments that hold a response back.
	if c != nil && (!p.check(c) || req.Close || !usable) {
		c.retire()
	} else if c != nil {
		idle := time.Since(c.lastRead)
		resp, err := c.roundTrip(req, func(bool) {})
		if !isServiceFailure(ctx, err) {
			return resp, err
		}
		if c.hasStrayHead() {
			err = fmt.Errorf("%w: %w", errStrayBytes, err)
		}
		p.recordCheck(c, idle, err)
		if c.hasReceived() || !repeatable {
			return nil, err
		}
		return p.dialAndSend(req, false)
	}
	p.mu.Lock()
	retry := repeatable && !p.reuses(time.Now())
	p.mu.Unlock()
	return p.dialAndSend(req, retry)
}

// isServiceFailure reports whether err means that the service closed the connection or sent bad headers.
func isServiceFailure(ctx context.Context, err error) bool {
	return err != nil && ctx.Err() == nil && !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, errBadRequest)
}

func (p *Pool) dialAndSend(req *http.Request, retry bool) (*http.Response, error) {
	leave := p.Track(nil, 0)
	socket, err := p.Dial(req.Context(), "", "")
	leave(false) // track it again, because a turn during the dial was of no use
	if err != nil {
		return nil, err
	}
	p.watch(socket)
	c := newConn(p, socket)
	resp, err := c.roundTrip(req, p.Track(socket, 0))
	if retry && isServiceFailure(req.Context(), err) && !c.hasReceived() {
		return p.dialAndSend(req, false)
	}
	return resp, err
}

func hasBody(req *http.Request) bool { return req.Body != nil && req.Body != http.NoBody }

func isRepeatable(req *http.Request) bool {
	safe := []string{http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace}
	return !hasBody(req) && slices.Contains(safe, req.Method)
}
