package httproute

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
)

// responseWriter is the writer that a handler gets. It notices when a response becomes a stream.
type responseWriter struct{ exchange *exchange }

// Unwrap is for [http.ResponseController].
func (w *responseWriter) Unwrap() http.ResponseWriter { return w.exchange.w }

func (w *responseWriter) Header() http.Header {
	if w.exchange.isTruncated.Load() {
		return http.Header{} // an abandoned call may be using the real one
	}
	return w.exchange.w.Header()
}

func (w *responseWriter) WriteHeader(status int) {
	x := w.exchange
	if x.isTruncated.Load() {
		return
	}
	if status >= http.StatusOK || status == http.StatusSwitchingProtocols {
		x.setStatus(status)
	}
	x.w.WriteHeader(status)
}

func (w *responseWriter) Write(p []byte) (int, error) {
	if err := w.exchange.beginWrite(); err != nil {
		return 0, err
	}
	defer w.exchange.endWrite()
	return w.exchange.response.Write(p)
}

func (w *responseWriter) WriteString(s string) (int, error) {
	if !w.exchange.response.isDirect() || w.exchange.writesAside || w.exchange.splitsWrite(len(s)) {
		return w.Write([]byte(s))
	}
	if err := w.exchange.beginWrite(); err != nil {
		return 0, err
	}
	defer w.exchange.endWrite()
	return io.WriteString(w.exchange.w, s)
}

// ReadFrom keeps sendfile available for responses that are no streams.
func (w *responseWriter) ReadFrom(r io.Reader) (int64, error) {
	x := w.exchange
	x.mu.Lock()
	stream := x.streamDone != nil || x.events
	x.mu.Unlock()
	if stream || !x.response.isDirect() {
		return io.Copy(struct{ io.Writer }{w}, r)
	}
	if err := x.beginWrite(); err != nil {
		return 0, err
	}
	defer x.endWrite()
	return x.copyToClient(r)
}

// fullWriter has every optional method, so that a [HandlerFunc] can assert it without a check. If the
// underlying writer lacks one, it does nothing or returns [http.ErrNotSupported].
type fullWriter struct {
	*responseWriter
	flusher
	hijacker
	closeNotifier
}

func (w fullWriter) Push(target string, options *http.PushOptions) error {
	if p, ok := w.Unwrap().(http.Pusher); ok {
		return p.Push(target, options)
	}
	return http.ErrNotSupported
}

type flusher struct{ exchange *exchange }

func (w flusher) Flush() { _ = w.FlushError() }

func (w flusher) FlushError() error {
	x := w.exchange
	if isSubscription(x.in, x.writer.Header()) {
		x.beginStream()
	} else if isEventStream(x.writer.Header()) {
		x.mu.Lock()
		x.events = true
		x.mu.Unlock()
	}
	if err := x.beginWrite(); err != nil {
		return err
	}
	defer x.endWrite()
	x.flushed.Store(true)
	if err := x.response.send(); err != nil {
		return err
	}
	if x.writesAside {
		_, err := x.callAside(func() (int, error) { return 0, http.NewResponseController(x.w).Flush() })
		return err
	}
	return http.NewResponseController(x.w).Flush()
}

func isEventStream(response http.Header) bool {
	const events = "text/event-stream"
	t := response.Get("Content-Type")
	return len(t) >= len(events) && strings.EqualFold(t[:len(events)], events)
}

// isSubscription reports whether a response may never end. An event stream for another method than
// GET is the result of one call, in parts.
func isSubscription(req *http.Request, response http.Header) bool {
	return req.Method == http.MethodGet && isEventStream(response)
}

type hijacker struct{ exchange *exchange }

func (w hijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	x := w.exchange
	if x.isTruncated.Load() {
		return nil, nil, errResponseCut
	}
	if gin, ok := x.w.(interface{ WriteHeaderNow() }); ok && x.status == http.StatusSwitchingProtocols {
		gin.WriteHeaderNow() // gin defers the status, and a library cannot find this method behind w
	}
	if err := x.response.send(); err != nil {
		return nil, nil, err
	}
	if x.status == 0 { // the handler may write the headers to the connection itself
		x.hints.setAsOwner(x.w)
	}
	conn, buffers, err := http.NewResponseController(x.w).Hijack()
	if err != nil {
		return nil, nil, err
	}
	x.mu.Lock()
	x.detached, x.hijacked = true, true
	x.mu.Unlock()
	upgraded := newUpgradedConn(x, conn, buffers) // without the mutex, because it writes
	x.mu.Lock()
	defer x.mu.Unlock()
	x.upgraded = upgraded
	return upgraded, buffers, nil
}

type closeNotifier struct{ exchange *exchange }

// CloseNotify is for web frameworks that require it.
func (w closeNotifier) CloseNotify() <-chan bool {
	closed := make(chan bool, 1)
	go func(done <-chan struct{}) {
		<-done
		closed <- true
	}(w.exchange.ctx.Done())
	return closed
}
