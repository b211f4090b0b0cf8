package httproute

import (
	"bufio"
	"context"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync"

	"github.com/berth/berth/internal/httpproxy"
	"github.com/berth/berth/lookupclient/internal/route"
)

// Outermost wraps app, the whole handler of a server that has middleware around [Router.Handler]. Package
// service calls Outermost by itself.
//
// A request for an identity of another member passes such middleware twice: on the forwarder, which received
// the request, and on the owner. With Outermost, the owner's middleware sees the user's RemoteAddr, and the
// client gets the response as the owner's middleware has produced it. The forwarder's middleware gets a copy
// of the response for its logs, and its changes to that copy are discarded. Headers that the forwarder's
// middleware has set before the request was forwarded stay, unless the owner sends a header of the same name.
// Vary lists the fields of both.
//
// If the members have a separate port for each other, that port must have the same middleware, or none. If it
// has none, the response passes through the forwarder's middleware instead.
//
// The middleware must pass on the request's context, or a context that is derived from it.
func Outermost(app http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if boundaryOf(req) != nil { // an outer call of Outermost has wrapped the request already
			app.ServeHTTP(w, req)
			return
		}
		b := &boundary{server: w, header: w.Header().Clone(), client: req.Context(), uri: req.RequestURI}
		b.remoteAddr, b.acceptEncoding = userAddress(req, req.Header[headerRoute]), req.Header["Accept-Encoding"]
		ctx, end := route.WithServerWriter(req.Context(), w) // so that a stop can end a stalled download
		defer end()
		inner := req.WithContext(context.WithValue(ctx, boundaryKey{}, b))
		inner.RemoteAddr = b.remoteAddr
		defer func() {
			// Code outside Outermost has only the original request. It removes the uploaded files, and may
			// log the pattern.
			req.MultipartForm, req.Pattern = inner.MultipartForm, inner.Pattern
			b.close()
		}()
		app.ServeHTTP(b.withCapabilities(), inner)
		if r := b.close(); r != nil && !r.isComplete {
			// The relayed response was cut off. Middleware has recovered from the proxy's panic, so panic
			// again, or the client would take the partial response for a complete one.
			panic(http.ErrAbortHandler)
		}
	})
}

// userAddress returns the address of the user who sent req. For a forwarded request, that is the address in
// the routing header, provided that a member has signed the header. Otherwise it is req.RemoteAddr.
func userAddress(req *http.Request, routingHeader []string) string {
	if to, isSigned := route.Verify(routingHeader); isSigned {
		return to.RemoteAddr(req.RemoteAddr)
	}
	return req.RemoteAddr
}

type boundaryKey struct{}

// boundaryOf returns the boundary of req, or nil if req has not passed through [Outermost].
func boundaryOf(req *http.Request) *boundary {
	b, _ := req.Context().Value(boundaryKey{}).(*boundary)
	return b
}

// boundary is the writer that [Outermost] gives to the middleware. Two responses can compete for the server's
// writer behind it: the middleware's own, and an owner's response that a [relay] takes around the middleware.
// The response that begins first gets the server's writer. If that is the relay, the boundary discards
// whatever the middleware writes.
type boundary struct {
	server http.ResponseWriter
	header http.Header // the headers that the middleware sees and sets

	// These describe the request as it arrived, before any middleware could change it.
	client         context.Context
	uri            string
	remoteAddr     string
	acceptEncoding []string

	mu       sync.Mutex // needed because http.TimeoutHandler runs the forwarder on another goroutine
	hasBegun bool       // the middleware has begun its own response
	isClosed bool
	relay    *relay // nil unless an owner's response has taken the server's writer
}

// canRelay reports whether the owner's response to req may go directly to the client, as the whole response.
// That requires req to be the client's own request. A route that builds its response from several requests of
// its own passes the same context to those, but must receive their responses itself. b may be nil.
func (b *boundary) canRelay(req *http.Request) bool {
	if b == nil || req.RequestURI == "" || req.RequestURI != b.uri {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.hasBegun
}

func (b *boundary) isRelaying() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.relay != nil
}

// claim reports whether the middleware may use the server's writer, which it may unless a relay has taken it.
// If so, claim copies the middleware's headers to that writer. beginsResponse is false for a use that does
// not commit the response, such as a status 1xx.
func (b *boundary) claim(beginsResponse bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.relay != nil {
		return false
	}
	if !b.hasBegun {
		replaceHeader(b.server.Header(), b.header)
		b.hasBegun = beginsResponse
	}
	return true
}

// close ends the request. If there is a relay, close waits for the relay and returns it. Otherwise it copies
// the middleware's remaining headers or trailers to the server's writer, and returns nil. It may be called
// twice.
func (b *boundary) close() *relay {
	b.mu.Lock()
	r, wasClosed := b.relay, b.isClosed
	b.isClosed = true
	b.mu.Unlock()
	switch {
	case r != nil:
		<-r.done // http.TimeoutHandler can return while the relay is still writing
	case wasClosed:
	case b.hasBegun:
		copyTrailers(b.server.Header(), b.header)
	default:
		replaceHeader(b.server.Header(), b.header)
	}
	return r
}

func replaceHeader(header, with http.Header) {
	clear(header)
	maps.Copy(header, with)
}

// copyTrailers copies the trailers, which the server reads from the header map after the body.
func copyTrailers(to, from http.Header) {
	for _, declared := range from["Trailer"] {
		for name := range strings.SplitSeq(declared, ",") {
			name = http.CanonicalHeaderKey(strings.TrimSpace(name))
			to[name] = from[name]
		}
	}
	for name, values := range from {
		if strings.HasPrefix(name, http.TrailerPrefix) {
			to[name] = values
		}
	}
}

// Header returns the middleware's headers. It takes the mutex so that it waits while [boundary.beginRelay]
// reads those headers on another goroutine.
func (b *boundary) Header() http.Header {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.header
}

func (b *boundary) Unwrap() http.ResponseWriter { return b.server }
func (b *boundary) Flush()                      { _ = b.FlushError() }

func (b *boundary) WriteHeader(status int) {
	isFinal := status >= http.StatusOK || status == http.StatusSwitchingProtocols
	if b.claim(isFinal) {
		b.server.WriteHeader(status)
	}
}

func (b *boundary) Write(p []byte) (int, error) {
	if !b.claim(true) {
		return len(p), nil
	}
	return b.server.Write(p)
}

// ReadFrom implements [io.ReaderFrom], so that the server can still use sendfile.
func (b *boundary) ReadFrom(r io.Reader) (int64, error) {
	if !b.claim(true) {
		return io.Copy(io.Discard, r)
	}
	if server, ok := b.server.(io.ReaderFrom); ok {
		return server.ReadFrom(r)
	}
	return io.Copy(b.server, r)
}

func (b *boundary) FlushError() error {
	if !b.claim(true) {
		return nil
	}
	return httpproxy.Flush(b.server)
}

// CloseNotify implements the deprecated http.CloseNotifier, which some web frameworks require of a writer.
func (b *boundary) CloseNotify() <-chan bool {
	closed := make(chan bool, 1)
	context.AfterFunc(b.client, func() { closed <- true })
	return closed
}

// withCapabilities returns b with the optional method that the server's writer has: Hijack for HTTP/1, or
// Push for HTTP/2. Libraries test for these methods with type assertions, so b must not have both.
func (b *boundary) withCapabilities() http.ResponseWriter {
	switch c := capabilitiesOf(b.server); {
	case c&canHijack != 0:
		return http1Boundary{b}
	case c&canPush != 0:
		return http2Boundary{b}
	}
	return b
}

type (
	http1Boundary struct{ *boundary }
	http2Boundary struct{ *boundary }
)

func (b http1Boundary) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if !b.claim(false) {
		return nil, nil, http.ErrHijacked
	}
	return http.NewResponseController(b.server).Hijack()
}

func (b http2Boundary) Push(target string, options *http.PushOptions) error {
	return b.server.(http.Pusher).Push(target, options)
}

// outerWriter returns the server's writer. The method also identifies the boundary and its two wrappers,
// which are not middleware, because they change no response.
func (b *boundary) outerWriter() http.ResponseWriter { return b.server }

// isBare reports whether no middleware is between w and [Outermost], or the server.
func isBare(w http.ResponseWriter) bool {
	_, isBoundary := w.(interface{ outerWriter() http.ResponseWriter })
	return isBoundary || isServerWriter(w)
}

// isServerWriter reports whether no middleware is between w and the client.
func isServerWriter(w http.ResponseWriter) bool {
	if b, ok := w.(interface{ outerWriter() http.ResponseWriter }); ok {
		w = b.outerWriter()
	}
	_, isWrapper := w.(interface{ Unwrap() http.ResponseWriter })
	_, hasServerMethod := w.(interface{ EnableFullDuplex() error })
	return hasServerMethod && !isWrapper
}
