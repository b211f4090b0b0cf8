package httproute

import (
	"context"
	"net/http"

	"github.com/berth/berth/internal/httpproxy"
)

// relay is the writer through which a forwarder sends an owner's response directly to the server's writer.
// The response has passed the owner's middleware already, so it bypasses the forwarder's middleware, which
// gets only a copy.
type relay struct {
	server     http.ResponseWriter
	copied     responseCopy
	isComplete bool          // the whole response has been written
	done       chan struct{} // closed when the server's writer is no longer used
}

// beginRelay takes the server's writer for an owner's response. inner and req are the writer and the request
// that the middleware has passed to the router. beginRelay returns nil if it is too late, because another
// response has begun or the request has ended. Otherwise the caller must call [relay.end].
func (b *boundary) beginRelay(inner http.ResponseWriter, req *http.Request) *relay {
	innerHeader := inner.Header()
	b.mu.Lock()
	defer b.mu.Unlock()
	// If the request's context is done, middleware with a timeout may be writing its own response on another
	// goroutine. Reading its headers would then be a data race.
	if b.hasBegun || b.isClosed || b.relay != nil || req.Context().Err() != nil {
		return nil
	}
	// Keep the headers that the middleware has set so far, except for those that describe the body of its
	// copy.
	header := b.server.Header()
	for _, early := range [...]http.Header{b.header, innerHeader} {
		for name, values := range early {
			describesCopy := name == "Content-Encoding" || name == "Content-Length"
			if !describesCopy {
				header[name] = values
			}
		}
	}
	b.relay = &relay{server: b.server, copied: responseCopy{w: inner, req: req}, done: make(chan struct{})}
	return b.relay
}

// hopContext returns the context for the request to the owner. It is canceled if the client disconnects. It
// is also canceled with ctx, but only until the relay has begun. The deadline of ctx comes from middleware
// such as http.TimeoutHandler. The same middleware on the owner has already let the response pass, and is not
// meant to limit how slowly a client reads.
func (b *boundary) hopContext(ctx context.Context) (context.Context, context.CancelFunc) {
	hop, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	ignoreMiddleware := context.AfterFunc(ctx, func() {
		if !b.isRelaying() {
			cancel(context.Cause(ctx))
		}
	})
	ignoreClient := context.AfterFunc(b.client, func() { cancel(context.Cause(b.client)) })
	return hop, func() {
		ignoreMiddleware()
		ignoreClient()
		cancel(nil)
	}
}

func (r *relay) Header() http.Header         { return r.server.Header() }
func (r *relay) Unwrap() http.ResponseWriter { return r.server }
func (r *relay) FlushError() error           { return httpproxy.Flush(r.server) }

func (r *relay) WriteHeader(status int) {
	header := r.server.Header().Clone() // before a wrapper around Outermost can change the headers
	r.server.WriteHeader(status)
	r.copied.begin(status, header)
}

func (r *relay) Write(p []byte) (int, error) {
	n, err := r.server.Write(p)
	r.copied.write(p[:n])
	return n, err
}

// complete records that the whole response has been written, and completes the copy. r may be nil.
func (r *relay) complete() {
	if r != nil {
		r.isComplete = true
		r.copied.complete(r.server.Header())
	}
}

// end releases the server's writer, which lets [Outermost] return. r may be nil.
func (r *relay) end() {
	if r != nil {
		r.copied.memory.release()
		close(r.done)
	}
}
