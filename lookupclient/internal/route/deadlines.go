package route

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/berth/berth/internal/httpproxy"
)

// serverWriter is a context that has the server's own writer, which middleware may hide from a router.
type serverWriter struct {
	context.Context

	mu sync.Mutex
	w  http.ResponseWriter // nil once the request has ended
}

type serverWriterKey struct{}

// WithServerWriter returns a context with which the functions below reach w. Call end before the server's
// handler returns: behind [http.TimeoutHandler], a router continues, and must then not touch w.
func WithServerWriter(ctx context.Context, w http.ResponseWriter) (_ context.Context, end func()) {
	if ctx.Value(serverWriterKey{}) != nil || !HasDeadlines(ctx, w) { // w is not the closest to the server
		return ctx, func() {}
	}
	s := &serverWriter{Context: ctx, w: w}
	return s, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.w = nil
	}
}

// Value implements [context.Context].
func (s *serverWriter) Value(key any) any {
	if key == (serverWriterKey{}) {
		return s
	}
	return s.Context.Value(key)
}

// HasDeadlines reports whether the functions below have an effect.
func HasDeadlines(ctx context.Context, w http.ResponseWriter) bool {
	_, ok := httpproxy.Innermost(w).(interface{ SetWriteDeadline(time.Time) error })
	return ok || ctx.Value(serverWriterKey{}) != nil
}

// SetReadDeadline sets the deadline through w, or else through the server's writer, if ctx has that.
func SetReadDeadline(ctx context.Context, w http.ResponseWriter, t time.Time) {
	setDeadline(ctx, w, (*http.ResponseController).SetReadDeadline, t)
}

// SetWriteDeadline is like [SetReadDeadline].
func SetWriteDeadline(ctx context.Context, w http.ResponseWriter, t time.Time) {
	setDeadline(ctx, w, (*http.ResponseController).SetWriteDeadline, t)
}

func setDeadline(ctx context.Context, w http.ResponseWriter, set func(*http.ResponseController, time.Time) error, t time.Time) {
	if err := set(http.NewResponseController(w), t); !errors.Is(err, http.ErrNotSupported) {
		return
	}
	s, ok := ctx.Value(serverWriterKey{}).(*serverWriter)
	if !ok {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.w != nil {
		_ = set(http.NewResponseController(s.w), t)
	}
}
