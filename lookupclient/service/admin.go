package service

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"

	"github.com/berth/berth/internal/healthcheck"
	"github.com/berth/berth/lookupclient"
)

// health holds what decides whether the process should get requests.
type health struct {
	running context.Context                     // done once the service begins to stop
	member  atomic.Pointer[lookupclient.Member] // nil until it has joined
	monitor atomic.Pointer[healthcheck.Monitor] // nil without a HealthCheck
}

// ready returns why the process should get no requests, or nil.
func (h *health) ready() error {
	member, monitor := h.member.Load(), h.monitor.Load()
	switch {
	case h.running.Err() != nil:
		return errors.New("the service is shutting down")
	case member == nil:
		return errors.New("the member has not joined the cluster")
	case member.State().LeaseLeft <= 0:
		return errors.New("the member has no lease")
	case monitor != nil && monitor.Ready() != nil:
		// The check's error may name the database and its user, and this port has no authentication.
		return errors.New("the health check fails, and other processes take the identities; the log has the cause")
	}
	return nil
}

// adminHandler serves the health checks, and the metrics unless they are nil.
func adminHandler(h *health, metrics Metrics) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "ok\n") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := h.ready(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_, _ = io.WriteString(w, "ok\n")
	})
	if metrics != nil {
		mux.Handle("GET /metrics", metrics)
	}
	return mux
}
