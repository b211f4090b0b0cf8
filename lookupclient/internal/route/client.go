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
	// clientUnknown is the client of a forwarded request without a usable address.
	clientUnknown = "unknown"
	// clientBytesMax limits the address, which middleware may have taken from a user's header.
	clientBytesMax = 128
)

type peerCallKey struct{}

// WithPeerCall marks the context of a call from a peer, which stays a call if it is forwarded.
func WithPeerCall(ctx context.Context) context.Context {
	return context.WithValue(ctx, peerCallKey{}, true)
}

// IsReceived reports whether req has arrived at a server, or is a copy of such a request.
// [http.NewRequest] sets neither field.
func IsReceived(req *http.Request) bool { return req.RemoteAddr != "" || req.RequestURI != "" }

// ClientOf returns the client of a request that is being forwarded, or "" if it is a call. address is
// the RemoteAddr that the owner should see.
func ClientOf(req *http.Request, address string) string {
	switch {
	case req.Context().Value(peerCallKey{}) != nil:
		return ""
	case !IsReceived(req) && isInHandler(req.Context()):
		return ""
	case address == "" || len(address) > clientBytesMax:
		return clientUnknown
	}
	return address
}

func isInHandler(ctx context.Context) bool { return ctx.Value(hopsKey{}) != nil || len(Chain(ctx)) > 0 }

// RemoteAddr returns the address of a request with an authentic header. sender is that of its connection.
func (r Route) RemoteAddr(sender string) string {
	switch r.Client {
	case "":
		return sender
	case clientUnknown:
		return "" // the forwarder's address would pass a check for internal callers
	}
	return r.Client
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
		return clientUnknown
	}
	return client
}
