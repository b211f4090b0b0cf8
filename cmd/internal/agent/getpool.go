package agent

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"
)

// getPool is the transport for plain GETs. It writes and reads on the caller's goroutine, where an
// [http.Transport] passes each request through two more. It is safe for concurrent use.
type getPool struct {
	settings *http.Transport // provides the dialer, the timeout and the limit of idle connections

	mu       sync.Mutex
	idle     []*getConn // the most recently used is last
	unused   int        // how many of the first ones were already idle at the previous sweep
	sweeping bool       // a sweep is scheduled
}

// isPlainGet reports whether req may be repeated, and sends nothing after its headers.
func isPlainGet(req *http.Request) bool {
	return req.Method == http.MethodGet && req.ContentLength == 0 && req.Header["Upgrade"] == nil
}

// RoundTrip implements [http.RoundTripper]. Like net/http, it repeats the request if the service
// closes a reused connection without a response.
func (p *getPool) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx := req.Context()
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if c := p.take(); c != nil {
		resp, err := c.roundTrip(req)
		if err == nil || ctx.Err() != nil || !c.closedSilently(err) {
			return resp, err
		}
	}
	conn, err := p.settings.DialContext(ctx, "", "")
	if err != nil {
		return nil, err
	}
	return newGetConn(p, conn).roundTrip(req)
}

// take returns a usable idle connection, or nil.
func (p *getPool) take() *getConn {
	for {
		c := p.pop()
		if c == nil || c.isQuiet() {
			return c
		}
		c.close()
	}
}

func (p *getPool) pop() *getConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := len(p.idle) - 1
	if last < 0 {
		return nil
	}
	c := p.idle[last]
	p.idle = slices.Delete(p.idle, last, last+1)
	p.unused = min(p.unused, last)
	return c
}

func (p *getPool) put(c *getConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) >= p.settings.MaxIdleConnsPerHost {
		c.close()
		return
	}
	p.idle = append(p.idle, c)
	if !p.sweeping {
		p.sweeping = true
		time.AfterFunc(upstreamIdleTimeout/2, p.sweep)
	}
}

// sweep closes the connections that were idle since the previous sweep, so requests need no timer.
func (p *getPool) sweep() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.idle[:p.unused] {
		c.close()
	}
	p.idle = slices.Delete(p.idle, 0, p.unused)
	p.unused = len(p.idle)
	p.sweeping = len(p.idle) > 0
	if p.sweeping {
		time.AfterFunc(upstreamIdleTimeout/2, p.sweep)
	}
}

func (p *getPool) closeIdle() {
	for c := p.pop(); c != nil; c = p.pop() {
		c.close()
	}
}
