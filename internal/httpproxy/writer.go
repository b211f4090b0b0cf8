package httpproxy

import (
	"fmt"
	"io"
	"net/http"
	"strings"
)

// CloseAfterResponse makes an HTTP/1.1 server respond without reading the rest of the request, and
// then close the connection. Call it before the response begins.
func CloseAfterResponse(w http.ResponseWriter) {
	w.Header().Set("Connection", "close")
	// Closing a connection with unread data resets it, and the client may lose the response. After a
	// body has exceeded a limit, net/http half-closes the connection first, and waits.
	_, _ = io.ReadAll(http.MaxBytesReader(Innermost(w), io.NopCloser(strings.NewReader("x")), 0))
}

// Flush flushes w. The writers of some frameworks panic if they cannot flush, which would end the
// process on a timer's goroutine. Flush returns an error instead.
func Flush(w http.ResponseWriter) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("%w: %v", http.ErrNotSupported, v)
		}
	}()
	return http.NewResponseController(w).Flush()
}

// Innermost returns the writer inside all wrappers that have an Unwrap method.
func Innermost(w http.ResponseWriter) http.ResponseWriter {
	for {
		wrapper, ok := w.(interface{ Unwrap() http.ResponseWriter })
		if !ok {
			return w
		}
		w = wrapper.Unwrap()
	}
}
