package route

import (
	"context"
	"net/http"
	"net/url"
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

type peerCallKey struct{}

// WithPeerCall marks the context of a call from a peer, which stays a call if it is forwarded.
func WithPeerCall(ctx context.Context) context.Context {
	return context.WithValue(ctx, peerCallKey{}, true)
}

// ClientOf returns the client of a request that is being forwarded, or "" if it is a peer's call.
func ClientOf(req *http.Request) string {
	switch {
	case req.Context().Value(peerCallKey{}) != nil:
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
	inHandler := ctx.Value(hopsKey{}) != nil || len(Chain(ctx)) > 0
	return !inHandler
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
