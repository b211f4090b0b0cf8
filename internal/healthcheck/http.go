package healthcheck

import (
	"context"
	"net/http"
	"net/url"
)

// This file lets a sick process learn whether the others are sick too. The probe is "OPTIONS *", to which
// net/http responds by itself. So it never reaches the middleware of a process without a health check.

// headerHealth marks a probe, and has the result in the response.
const headerHealth = "Berth-Health"

// Answer is a peer's response to a probe. It is empty if the peer has no health check.
type Answer string

// The answers of a peer with a health check.
const Passing, Failing Answer = "passing", "failing"

// Ask sends a probe to a peer.
func Ask(ctx context.Context, transport http.RoundTripper, scheme string, p Peer) (Answer, error) {
	req := &http.Request{
		Method: http.MethodOptions,
		URL:    &url.URL{Scheme: scheme, Host: p.Address, Path: "*"},
		Header: http.Header{headerHealth: {"probe"}},
	}
	resp, err := transport.RoundTrip(req.WithContext(ctx))
	if err != nil {
		return "", err
	}
	_ = resp.Body.Close()
	return Answer(resp.Header.Get(headerHealth)), nil
}

// ServeProbes makes a server that has not started pass on probes, and returns its handler.
func ServeProbes(server *http.Server, isHealthy func(context.Context) bool, next http.Handler) http.Handler {
	applicationWantsOptions := server.DisableGeneralOptionsHandler
	server.DisableGeneralOptionsHandler = true
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		isGeneral := req.RequestURI == "*" && req.Method == http.MethodOptions
		isProbe := isGeneral && req.Header.Get(headerHealth) != ""
		switch {
		case isProbe && isHealthy(req.Context()):
			w.Header().Set(headerHealth, string(Passing))
		case isProbe:
			w.Header().Set(headerHealth, string(Failing))
		case !isGeneral || applicationWantsOptions:
			next.ServeHTTP(w, req)
		}
	})
}
