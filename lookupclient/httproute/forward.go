package httproute

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/berth/berth/internal/relay"
	"github.com/berth/berth/lookupclient/internal/route"
	"github.com/berth/berth/placement"
)

// readAheadDelay is how long a forwarder waits for an owner before it reads the body itself. The
// server's ReadTimeout may be shorter than a failover.
const readAheadDelay = 100 * time.Millisecond

// forwarding proxies one request to the owner of its identity.
type forwarding struct {
	router *Router
	id     placement.Identity
	w      http.ResponseWriter
	in     *http.Request
	target *url.URL // the path and query on the owner
	// peer indicates that the owner runs the same middleware as this process.
	peer bool

	body bodySource
}

func (f *forwarding) serve(from route.Route) {
	scope := from.Enter(f.in.Context())
	proxy := relay.Proxy{Transport: f, Rewrite: f.rewrite, Fail: f.fail, SameMiddleware: f.peer}
	proxy.ServeHTTP(f.w, f.in.WithContext(&scope))
}

func (f *forwarding) rewrite(out *http.Request) {
	out.URL = &url.URL{Path: f.target.Path, RawPath: f.target.RawPath, RawQuery: f.target.RawQuery}
}

// RoundTrip implements [http.RoundTripper].
func (f *forwarding) RoundTrip(out *http.Request) (*http.Response, error) {
	f.body = newBodySource(out, cmp.Or(f.router.ReplayBytes, ReplayBytesDefault))
	if replay := f.body.replay; replay != nil {
		f.body.trailer = f.in.Trailer
		timer := time.AfterFunc(readAheadDelay, func() { replay.readAhead(nil) })
		defer timer.Stop()
	}
	return f.router.do(f.id, out, &f.body)
}

func (f *forwarding) fail(w http.ResponseWriter, req *http.Request, err error) {
	if !errors.Is(err, ErrNotHandled) && !errors.Is(err, ErrOutcomeUnknown) {
		err = fmt.Errorf("%w: %w", ErrOutcomeUnknown, err) // a failed protocol upgrade
	}
	f.router.fail(w, req, err)
}

// originalURL returns the URL as the client sent it. The owner runs the same middleware, so it must
// not get a path that http.StripPrefix has already shortened.
func originalURL(req *http.Request) *url.URL {
	if u, err := url.ParseRequestURI(req.RequestURI); err == nil {
		return u
	}
	return req.URL
}
