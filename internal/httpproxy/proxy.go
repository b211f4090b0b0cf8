// Package httpproxy is the HTTP forwarder of the router and the agent. It knows nothing of identities.
//
// A [Proxy] carries one request over one hop, in full duplex, with its flushes, trailers and
// protocol upgrades. The caller's transport chooses the destination, and does any retries. The
// suite in test/differential checks that applications cannot tell the difference.
package httpproxy

import (
	"net/http"
	"net/http/httputil"
	"time"
)

// flushDelay is how long part of a response of known length may wait for the rest. Most are complete
// by then, and take one write. Other responses are flushed immediately.
const flushDelay = 2 * time.Millisecond

// Proxy passes a request to another server, and the response back, and changes as little of either
// as HTTP allows. It corrects [httputil.ReverseProxy] where an application would notice it.
type Proxy struct {
	// Transport sends the request. It is required.
	Transport http.RoundTripper
	// Rewrite sets the destination of out, which is a copy of the request without hop-by-hop
	// headers. It is required.
	Rewrite func(out *http.Request)
	// Inspect, if not nil, may change the response before the client sees it. Its error goes to Fail.
	Inspect func(*http.Response) error
	// Writer, if not nil, is called after Inspect, and returns the writer that replaces the client's.
	Writer func() http.ResponseWriter
	// Fail responds if there is no response to pass on. It is required.
	Fail func(http.ResponseWriter, *http.Request, error)
	// SameMiddleware indicates that the other server runs the middleware that is around the proxy.
	// Its response headers then replace those of the same name, instead of being added. Vary is the union.
	SameMiddleware bool
	// HasResponded, if not nil, is set by a Transport that responds to the client itself, and then
	// returns an error or panics. The proxy no longer touches the client's writer.
	HasResponded *bool
	// SetWriteDeadline, if not nil, replaces that method of the client's writer for the server's WriteTimeout.
	SetWriteDeadline func(time.Time)
}

// ServeHTTP proxies one request, and does not close its body. If the response is cut after it has
// begun, ServeHTTP panics with [http.ErrAbortHandler].
//
// The server's WriteTimeout limits each write, and not the whole response, because the handler at
// the other end may have lifted it. If the request's context ends, a WebSocket gets close code 1012.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, in *http.Request) {
	x := &exchange{proxy: p, client: w, in: in}
	proxy := httputil.ReverseProxy{
		Transport:      p.Transport,
		Rewrite:        x.rewrite,
		ModifyResponse: x.inspect,
		ErrorHandler:   x.fail,
		BufferPool:     buffers{},
		FlushInterval:  flushDelay,
	}
	if server, ok := in.Context().Value(http.ServerContextKey).(*http.Server); ok {
		proxy.ErrorLog = server.ErrorLog
		x.writeTimeout = server.WriteTimeout
	}
	x.liftWriteTimeout()
	defer x.finish()
	proxy.ServeHTTP(x, x.withUpload())
	x.complete = true
	if x.upgrade != nil {
		x.serveUpgrade()
	}
}
