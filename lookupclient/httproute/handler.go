package httproute

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/route"
	"github.com/berth/berth/placement"
)

// IdentityFunc returns the identity that a request is for. It must not read the body.
type IdentityFunc func(r *http.Request) placement.Identity

// PathValue returns an [IdentityFunc] whose key is the named wildcard of an [http.ServeMux]
// pattern. Build such paths with [EscapeKey]. Only a wildcard of the form {name...} matches the key
// "/".
func PathValue(kind, name string) IdentityFunc {
	return func(r *http.Request) placement.Identity {
		return placement.Identity{Kind: kind, Key: r.PathValue(name)}
	}
}

// HandlerFunc serves a request inside [lookupclient.Member.Do].
type HandlerFunc func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation)

// Handler returns a handler that runs serve on the owner of each request's identity.
//
// A request without a routing header is served here if this member is the owner, and is otherwise
// forwarded to the same path on the owner. A request with one is never forwarded. It is rejected
// with status 421 unless this member owns the identity under that epoch.
//
// Middleware around the handler also runs for requests that are forwarded or rejected, so it must
// have no effect that may happen only once. If serve panics, the activation ends as a crash, and
// the response has status 500 unless serve has already set one.
//
// Handler panics if the router has no Client or no Member.
func (r *Router) Handler(identify IdentityFunc, serve HandlerFunc) http.Handler {
	if r.Client == nil || r.Member == nil {
		panic("httproute: Router.Handler needs a Client and a Member")
	}
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		header, id := takeRoute(req.Header), identify(req)
		if len(header) > 0 {
			r.serveRouted(w, req, id, header, serve)
			return
		}
		ctx := route.Route{}.Enter(req.Context())
		if err := r.serveIfOwner(ctx, w, req, id, serve); errors.Is(err, lookupclient.ErrGone) {
			r.forward(w, req.WithContext(ctx), id, originalURL(req))
		} else if err != nil {
			r.fail(w, req, notHandled(err))
		}
	})
}

// Forward returns a handler that forwards each request to the owner of its identity, for a gateway
// that is not a member. Of a routing header in the request, it uses only the number of hops.
func (r *Router) Forward(identify IdentityFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		var from route.Route
		if header := takeRoute(req.Header); len(header) > 0 {
			var err error
			if from, err = route.Parse(header); err != nil {
				r.fail(w, req, notHandled(err))
				return
			}
		}
		r.forward(w, req.WithContext(from.Enter(req.Context())), identify(req), req.URL)
	})
}

// takeRoute removes the routing header and returns it. A handler must not see the attempt ID.
func takeRoute(h http.Header) []string {
	values := h[headerRoute]
	delete(h, headerRoute)
	return values
}

// serveRouted serves or rejects a request that has a routing header.
func (r *Router) serveRouted(w http.ResponseWriter, req *http.Request, id placement.Identity, header []string, serve HandlerFunc) {
	to, err := route.Parse(header)
	if err == nil && to.Identity != id { // the application may have authorized the request by its path
		err = fmt.Errorf("%w: the request is for %.80q, but was routed to %.80q", ErrInvalid, id.String(), to.Identity.String())
	}
	if err == nil {
		err = r.serve(to.Enter(req.Context()), w, req, id, to.Epoch, serve)
	}
	if err != nil {
		reject(w, to.Attempt, err)
	}
}

// serveIfOwner serves a request if id is already active here. It makes no call to the cluster.
func (r *Router) serveIfOwner(ctx context.Context, w http.ResponseWriter, req *http.Request, id placement.Identity, serve HandlerFunc) error {
	a, err := r.Member.Activation(ctx, id, 0)
	if err != nil {
		return err
	}
	return r.serve(ctx, w, req, id, a.Epoch, serve)
}

// serve runs the handler in the activation. It returns an error only if the handler did not start.
func (r *Router) serve(ctx context.Context, w http.ResponseWriter, req *http.Request, id placement.Identity, epoch placement.Epoch, serve HandlerFunc) error {
	var started, aborted bool
	err := r.Member.Do(ctx, id, epoch, func(ctx context.Context, a *lookupclient.Activation) error {
		started = true
		defer func() {
			// ErrAbortHandler is the regular way to abort a response, and no crash.
			if v := recover(); v == http.ErrAbortHandler {
				aborted = true
			} else if v != nil {
				panic(v)
			}
		}()
		serve(w, req.WithContext(ctx), a)
		return nil
	})
	if aborted {
		panic(http.ErrAbortHandler)
	}
	if started && err != nil {
		// Send a status before net/http logs the panic and closes the connection. Without one, the
		// client would resend a GET, which would crash the next activation too.
		w.Header().Set("Content-Length", "0")
		w.Header().Set("Connection", "close")
		w.WriteHeader(http.StatusInternalServerError)
		_ = http.NewResponseController(w).Flush()
		panic(err)
	}
	return err
}

// reject responds to a routed request whose handler did not start.
func reject(w http.ResponseWriter, attempt string, err error) {
	status := Status(err)
	if errors.Is(err, lookupclient.ErrGone) {
		status = http.StatusMisdirectedRequest
	}
	w.Header().Set(headerNotHandled, attempt)
	w.Header().Set("Cache-Control", "no-store")
	http.Error(w, err.Error(), status)
}

// originalURL returns the URL as the client sent it. The owner runs the same middleware, so it must
// not get a path that http.StripPrefix has already shortened.
func originalURL(req *http.Request) *url.URL {
	if u, err := url.ParseRequestURI(req.RequestURI); err == nil {
		return u
	}
	return req.URL
}

// forward proxies req to the path and query of target on the owner of id.
func (r *Router) forward(w http.ResponseWriter, req *http.Request, id placement.Identity, target *url.URL) {
	proxy := httputil.ReverseProxy{
		Transport: r.RoundTripper(id),
		Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.URL = &url.URL{Path: target.Path, RawPath: target.RawPath, RawQuery: target.RawQuery}
			// A handler gets the same headers whether or not the request was forwarded.
			for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"} {
				if values, ok := p.In.Header[name]; ok {
					p.Out.Header[name] = values
				}
			}
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			if !errors.Is(err, ErrNotHandled) && !errors.Is(err, ErrOutcomeUnknown) {
				err = fmt.Errorf("%w: %w", ErrOutcomeUnknown, err) // a failed protocol upgrade
			}
			r.fail(w, req, err)
		},
	}
	proxy.ServeHTTP(w, req)
}

func (r *Router) fail(w http.ResponseWriter, req *http.Request, err error) {
	if r.ErrorHandler != nil {
		r.ErrorHandler(w, req, err)
		return
	}
	http.Error(w, err.Error(), Status(err))
}

// Status returns the HTTP status for a routing error: 502 for [ErrOutcomeUnknown], 400 for
// [ErrInvalid], 508 for [ErrLoop], 429 for [lookupclient.ErrBusy], and otherwise 503.
func Status(err error) int {
	switch {
	case errors.Is(err, ErrOutcomeUnknown):
		return http.StatusBadGateway
	case errors.Is(err, ErrInvalid):
		return http.StatusBadRequest
	case errors.Is(err, ErrLoop):
		return http.StatusLoopDetected
	case errors.Is(err, lookupclient.ErrBusy):
		return http.StatusTooManyRequests
	}
	return http.StatusServiceUnavailable
}
