package httpproxy

import (
	"context"
	"net/http"
)

// CloseAfter makes clients close their connections once ctx is done. If the server closed an idle
// connection instead, it could lose a request that is in flight.
func CloseAfter(ctx context.Context, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if ctx.Err() != nil && req.Header["Upgrade"] == nil {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, req)
	})
}
