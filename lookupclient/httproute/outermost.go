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

// Outermost returns app as the handler for a server that has middleware around [Router.Handler]. A Service
// calls it by itself.
//
// Such middleware runs on the forwarder and on the owner. With Outermost, the owner's middleware sees the
// user's RemoteAddr, and the client gets the response as that middleware has left it. The forwarder's
// middleware gets a copy for its logs, and what it makes of the copy is discarded. Headers that it has set
// before the hop stay, unless the owner sends the same name. Vary has the fields of both.
//
// A separate port for members must have the same middleware, or none. With none, the response passes
// the forwarder's.
//
// The middleware must pass on the request's context, or one that is derived from it.
func Outermost(app http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if boundaryOf(req) != nil { // another call is further out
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
			req.MultipartForm, req.Pattern = inner.MultipartForm, inner.Pattern // outer code removes the files, and may log the pattern
			b.close()
		}()
		app.ServeHTTP(b.withCapabilities(), inner)
		if r := b.close(); r != nil && !r.isComplete {
			panic(http.ErrAbortHandler) // middleware has recovered from the proxy's own
		}
	})
}

// userAddress returns the address at which req has arrived first, if a member vouches for that.
func userAddress(req *http.Request, routingHeader []string) string {
	if to, isSigned := route.Verify(routingHeader); isSigned {
		return to.RemoteAddr(req.RemoteAddr)
	}
	return req.RemoteAddr
}

type boundaryKey struct{}

// boundaryOf returns nil unless req has passed through [Outermost].
func boundaryOf(req *http.Request) *boundary {
	b, _ := req.Context().Value(boundaryKey{}).(*boundary)
	return b
}

// boundary is the writer that the middleware gets. The server's writer belongs to the first response that
// begins: the middleware's own, or an owner's in a [relay].
type boundary struct {
	server http.ResponseWriter
	header http.Header // the middleware's

	// The request as it has arrived.
	client         context.Context
	uri            string
	remoteAddr     string
	acceptEncoding []string

	mu       sync.Mutex // behind http.TimeoutHandler, a forwarder has its own goroutine
	hasBegun bool       // the middleware's response
	isClosed bool
	relay    *relay // or nil
}

// canRelay reports whether the owner's response to req can be the client's whole response. A route that
// combines several requests passes its context to them, and needs their responses itself. b may be nil.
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

// claim reports whether the middleware may use the server's writer, which then has the middleware's headers.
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

// close completes the middleware's response, or else waits for the relay and returns it. It may be called twice.
func (b *boundary) close() *relay {
	b.mu.Lock()
	r, wasClosed := b.relay, b.isClosed
	b.isClosed = true
	b.mu.Unlock()
	switch {
	case r != nil:
		<-r.done // http.TimeoutHandler may have returned before it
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

// copyTrailers copies the headers that a server reads after the body.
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

// Header waits while a forwarder reads the headers: see [boundary.beginRelay].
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

// ReadFrom keeps sendfile available.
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

// CloseNotify is for web frameworks that require it.
func (b *boundary) CloseNotify() <-chan bool {
	closed := make(chan bool, 1)
	context.AfterFunc(b.client, func() { closed <- true })
	return closed
}

// withCapabilities adds the method that only the server's version of HTTP has. Libraries test for it.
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

// outerWriter marks the types of a boundary, which changes no response.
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
