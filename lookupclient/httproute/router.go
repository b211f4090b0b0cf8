package httproute

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/internal/route"
	"github.com/berth/berth/placement"
)

// Errors to test for with [errors.Is]. Each error of [Router.Do] wraps exactly one of the first
// two.
var (
	// ErrNotHandled means that no handler started, so the request is safe to send again.
	ErrNotHandled = route.ErrNotHandled
	// ErrOutcomeUnknown means that the request was sent and no response arrived.
	ErrOutcomeUnknown = errors.New("the request may have been handled")
	// ErrInvalid means that the identity or the routing header is invalid.
	ErrInvalid = route.ErrInvalid
	// ErrLoop means that the request has been forwarded or nested [HopsMax] times.
	ErrLoop = route.ErrLoop
	// ErrBodyNotReplayable means that a retry was needed, but the body could not be read again.
	ErrBodyNotReplayable = errors.New("the body cannot be sent again")
)

const (
	// HopsMax is how often a request may be forwarded or nested. A nested call is counted if it
	// uses the context of the handler's request.
	HopsMax = route.HopsMax
	// ReplayBytesDefault is the default of [Router.ReplayBytes].
	ReplayBytesDefault = 1 << 20
)

// The routing headers, in canonical form.
const (
	headerRoute      = "Berth-Route"
	headerNotHandled = "Berth-Not-Handled"
)

// Router routes requests to owners. It is safe for concurrent use. Do not change its fields after
// the first use.
type Router struct {
	// Client finds and places owners. It is required.
	Client *lookupclient.Client
	// Member is this process's member. Only [Router.Handler] requires it.
	Member *lookupclient.Member
	// Transport sends each attempt, and must not retry by itself. The default uses no proxy, and
	// waits 2s for a connection and 30s for the response headers.
	Transport http.RoundTripper
	// Scheme is "http" or "https". The default is the scheme of the request's URL, or else "http".
	Scheme string
	// ReplayBytes is how much of a body without GetBody is retained for a retry. A longer body is
	// still sent. Zero means [ReplayBytesDefault], and a negative value retains nothing.
	ReplayBytes int
	// ErrorHandler responds to a request that could not be routed. The default responds with
	// [Status] and the error's text, which may name members and their addresses.
	ErrorHandler func(w http.ResponseWriter, r *http.Request, err error)
}

var defaultTransport = &http.Transport{
	// The dial timeout is below a member's lease, so that a dead host does not use up the deadline.
	DialContext:           (&net.Dialer{Timeout: 2 * time.Second}).DialContext,
	TLSHandshakeTimeout:   10 * time.Second,
	ResponseHeaderTimeout: 30 * time.Second,
	ExpectContinueTimeout: time.Second,
	IdleConnTimeout:       90 * time.Second,
	MaxIdleConnsPerHost:   256,
	DisableCompression:    true,
	ForceAttemptHTTP2:     true,
}

// Do sends req to the owner of id, which it places if necessary, and returns the response. The
// owner's address replaces the host of req.URL, so a path is enough. Do follows no redirects, and
// closes the request's body. The caller must close the response's body.
//
// Do retries what was certainly not handled, within the limits of [lookupclient.Client.Reach]. An
// error wraps its cause and either [ErrNotHandled] or [ErrOutcomeUnknown].
func (r *Router) Do(id placement.Identity, req *http.Request) (*http.Response, error) {
	body := newBodySource(req, cmp.Or(r.ReplayBytes, ReplayBytesDefault))
	defer body.finish()
	hops, err := route.Begin(req.Context(), id)
	if err != nil {
		return nil, notHandled(err)
	}
	var resp *http.Response
	var final error // kept from Reach, which would retry if it happened to wrap ErrGone
	// Attempts use the request's context: that of Reach ends before the response has been read.
	err = r.Client.Reach(req.Context(), id, func(_ context.Context, p lookupclient.Placement) (retry error) {
		resp, retry, final = r.attempt(req, &body, p, hops)
		return retry
	})
	if err != nil {
		return nil, notHandled(err)
	}
	return resp, final
}

// RoundTripper returns a transport that calls [Router.Do] with id, for an [http.Client].
func (r *Router) RoundTripper(id placement.Identity) http.RoundTripper { return ownerTransport{r, id} }

type ownerTransport struct {
	router *Router
	id     placement.Identity
}

func (t ownerTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	return t.router.Do(t.id, req)
}

// attempt sends req to p once. Exactly one of the results is not nil, and retry wraps ErrGone.
func (r *Router) attempt(req *http.Request, body *bodySource, p lookupclient.Placement, hops int) (resp *http.Response, retry, final error) {
	header, attempt := route.Encode(p.Identity, p.Epoch, hops)
	out := r.address(req, p.Address, header)
	if err := body.attach(out); err != nil {
		return nil, nil, notHandled(err)
	}
	transport := r.Transport
	if transport == nil {
		transport = defaultTransport
	}
	resp, err := transport.RoundTrip(out)
	switch {
	case err != nil && neverSent(err):
		return nil, fmt.Errorf("%w: %w", lookupclient.ErrGone, err), nil
	case err != nil:
		if errors.Is(err, lookupclient.ErrGone) || errors.Is(err, ErrNotHandled) {
			err = errors.New(err.Error()) // it concerns another call, such as the source of the body
		}
		return nil, nil, fmt.Errorf("%w: %v on %s: %w", ErrOutcomeUnknown, p.Identity, p.Member, err)
	case !route.Marks(resp.Header[headerNotHandled], attempt):
		delete(resp.Header, headerNotHandled)
		return resp, nil, nil
	}
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 1024)) // it only explains the marker
	_ = resp.Body.Close()
	err = fmt.Errorf("%s responded %d %q", p.Member, resp.StatusCode, strings.TrimSpace(string(text)))
	switch resp.StatusCode {
	case http.StatusMisdirectedRequest:
		return nil, fmt.Errorf("%w: %w", lookupclient.ErrGone, err), nil
	case http.StatusTooManyRequests:
		err = fmt.Errorf("%w: %w", lookupclient.ErrBusy, err)
	case http.StatusBadRequest:
		err = fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return nil, nil, notHandled(err)
}

// address returns a copy of req for the owner at host. Its routing header replaces any in req.
func (r *Router) address(req *http.Request, host, header string) *http.Request {
	out := &struct { // one allocation
		http.Request
		url   url.URL
		route [1]string
	}{*req, *req.URL, [1]string{header}}
	out.url.Scheme, out.url.Host = cmp.Or(r.Scheme, req.URL.Scheme, "http"), host
	out.URL, out.Header = &out.url, make(http.Header, len(req.Header)+1)
	maps.Copy(out.Header, req.Header)
	out.Header[headerRoute] = out.route[:]
	return &out.Request
}

// neverSent reports whether a transport failed before it had a connection. It does not unwrap err,
// because a failure to read the request's body can wrap the same errors.
func neverSent(err error) bool {
	switch e := err.(type) {
	case *net.OpError:
		return e.Op == "dial" || e.Op == "proxyconnect"
	case *tls.CertificateVerificationError:
		return true
	}
	return false
}

func notHandled(err error) error { return fmt.Errorf("%w: %w", ErrNotHandled, err) }

// EscapeKey encodes a key as one segment of a URL path. Unlike [net/url.PathEscape], it also
// encodes the keys "." and "..".
func EscapeKey(key string) string { return route.EscapeKey(key) }
