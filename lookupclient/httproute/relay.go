package httproute

import (
	"context"
	"net/http"

	"github.com/berth/berth/internal/httpproxy"
)

// relay is the writer that takes an owner's response around the forwarder's middleware.
type relay struct {
	server     http.ResponseWriter
	copied     responseCopy
	isComplete bool          // the response was not cut
	done       chan struct{} // closed when the server's writer is no longer used
}

// beginRelay takes the server's writer. It returns nil if that is too late. inner and req are what the
// middleware has given the router. The caller must call [relay.end].
func (b *boundary) beginRelay(inner http.ResponseWriter, req *http.Request) *relay {
	innerHeader := inner.Header()
	b.mu.Lock()
	defer b.mu.Unlock()
	// Once its context has ended, middleware with a timeout may be changing the headers on another goroutine.
	if b.hasBegun || b.isClosed || b.relay != nil || req.Context().Err() != nil {
		return nil
	}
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

// hopContext returns the context for a request to the owner. The deadline of ctx no longer applies once the
// response has begun. It belongs to middleware such as http.TimeoutHandler, which has let that response pass
// on the owner, and does not limit how slowly a client reads.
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
	header := r.server.Header().Clone() // first, because a wrapper around Outermost may change it
	r.server.WriteHeader(status)
	r.copied.begin(status, header)
}

func (r *relay) Write(p []byte) (int, error) {
	n, err := r.server.Write(p)
	r.copied.write(p[:n])
	return n, err
}

// complete records that the whole response has passed. r may be nil.
func (r *relay) complete() {
	if r != nil {
		r.isComplete = true
		r.copied.complete(r.server.Header())
	}
}

// end lets [Outermost] return. r may be nil.
func (r *relay) end() {
	if r != nil {
		r.copied.memory.release()
		close(r.done)
	}
}
