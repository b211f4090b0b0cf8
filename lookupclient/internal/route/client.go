package route

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"path"
	"strings"
)

// This file tells a user's request, which a router forwards, from a call that a process makes itself.
// Only the first has the parameter "client".

const (
	// ClientUnknown is the client of a forwarded request without a usable address.
	ClientUnknown = "unknown"
	// clientBytesMax limits the address, which middleware may have taken from a user's header.
	clientBytesMax = 128
)

type (
	peerCallKey struct{}
	arrivalKey  struct{}
)

// WithArrival returns a copy of a user's request whose context has the URI with which it has arrived.
func WithArrival(req *http.Request) *http.Request {
	return req.WithContext(context.WithValue(req.Context(), arrivalKey{}, req.RequestURI))
}

// WithPeerCall marks the context of a call from a peer, which stays a call if it is forwarded.
func WithPeerCall(ctx context.Context) context.Context {
	return context.WithValue(ctx, peerCallKey{}, true)
}

// ClientOf returns the client of a request that is being forwarded, or "" if it is a call.
func ClientOf(req *http.Request) string {
	switch {
	case req.Context().Value(peerCallKey{}) != nil:
		return ""
	case isInHandler(req.Context()) && (req.RemoteAddr == "" || hasOwnPath(req)):
		return ""
	case req.RemoteAddr == "" || len(req.RemoteAddr) > clientBytesMax:
		return ClientUnknown
	}
	return req.RemoteAddr
}

// IsPassedOn reports whether the application sends a request that its server has received, as
// httputil.ReverseProxy does. What the handler of an identity sends is always a call.
func IsPassedOn(req *http.Request) bool {
	ctx := req.Context()
	if req.RemoteAddr == "" || ctx.Value(http.ServerContextKey) == nil {
		return false
	}
	return !isInHandler(ctx) && !hasOwnPath(req)
}

func isInHandler(ctx context.Context) bool { return ctx.Value(hopsKey{}) != nil || len(Chain(ctx)) > 0 }

// hasOwnPath reports whether the application has certainly replaced the path of a received request, and
// so has chosen the route. A gateway only adds or removes a prefix.
func hasOwnPath(req *http.Request) bool {
	arrival, _ := req.Context().Value(arrivalKey{}).(string)
	original, err := url.ParseRequestURI(cmp.Or(arrival, req.RequestURI))
	if err != nil {
		return false
	}
	before, after := path.Clean(original.Path), path.Clean("/"+req.URL.Path)
	return !strings.HasSuffix(before, after) && !strings.HasSuffix(after, before)
}

// appendClient appends the parameter, unless client is empty.
func appendClient(b []byte, client string) []byte {
	if client == "" {
		return b
	}
	return append(append(b, ";client="...), url.PathEscape(client)...)
}

// parseClient never returns "", so that a malformed address does not make a request a call.
func parseClient(value string) string {
	client, err := url.PathUnescape(value)
	if err != nil || strings.TrimSpace(client) == "" {
		return ClientUnknown
	}
	return client
}
