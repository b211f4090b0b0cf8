package httproute

import (
	"context"
	"net/http"

	"github.com/berth/berth/lookupclient"
)

type activationKey struct{}

// Wrap puts a whole application, with its framework and middleware, behind [Router.Handler] or
// [Router.SubscriberHandler]. The router then forwards each request before any of that middleware
// has changed it, and the middleware runs once, on the owner. Handlers call [Activation].
// As without a router, their writer has only the optional methods that the underlying one supports.
func Wrap(app http.Handler) HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
		inner := r.WithContext(context.WithValue(r.Context(), activationKey{}, a))
		defer func() { r.MultipartForm = inner.MultipartForm }() // so that its files are removed
		if full, ok := w.(fullWriter); ok {
			w = full.withCapabilities()
		}
		app.ServeHTTP(w, inner)
	}
}

// Activation returns the activation in which a request runs, or nil if the request did not pass
// through [Wrap].
func Activation(ctx context.Context) *lookupclient.Activation {
	a, _ := ctx.Value(activationKey{}).(*lookupclient.Activation)
	return a
}
