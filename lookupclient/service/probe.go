package service

import (
	"cmp"
	"context"
	"net/http"
	"net/url"

	"github.com/berth/berth/internal/healthcheck"
	"github.com/berth/berth/lookupclient/httproute"
)

// This file lets a sick process learn whether the others are sick too. The probe is "OPTIONS *", to which
// net/http responds by itself. So it never reaches the middleware of a process without a HealthCheck.

// headerHealth marks a probe, and has the result in the response.
const headerHealth = "Berth-Health"

const healthPassing, healthFailing = "passing", "failing"

var plainTransport http.RoundTripper = httproute.NewTransport(nil)

// probePeer is a [healthcheck.Probe].
func (s *Service) probePeer(ctx context.Context, p healthcheck.Peer) (isHealthy bool, _ error) {
	router := s.Router()
	req := &http.Request{
		Method: http.MethodOptions,
		URL:    &url.URL{Scheme: router.Scheme, Host: p.Address, Path: "*"},
		Header: http.Header{headerHealth: {"probe"}},
	}
	resp, err := cmp.Or(router.Transport, plainTransport).RoundTrip(req.WithContext(ctx))
	if err != nil {
		return false, err
	}
	_ = resp.Body.Close()
	return resp.Header.Get(headerHealth) != healthFailing, nil
}

// serveProbes makes a server that has not started pass on probes, and returns its handler.
func serveProbes(server *http.Server, monitor *healthcheck.Monitor, next http.Handler) http.Handler {
	applicationWantsOptions := server.DisableGeneralOptionsHandler
	server.DisableGeneralOptionsHandler = true
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		isGeneral := req.RequestURI == "*" && req.Method == http.MethodOptions
		isProbe := isGeneral && req.Header.Get(headerHealth) != ""
		switch {
		case isProbe && monitor.IsHealthy():
			w.Header().Set(headerHealth, healthPassing)
		case isProbe:
			w.Header().Set(headerHealth, healthFailing)
		case !isGeneral || applicationWantsOptions:
			next.ServeHTTP(w, req)
		}
	})
}
