package httpproxy

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
)

// This file closes the connections of a server that stops.

// headerRoute marks the requests of peers. It belongs to package httproute. A user who forges it only
// keeps a connection for longer.
const headerRoute = "Berth-Route"

// CloseAfter makes clients close their connections once ctx is done, so that they go elsewhere. If the
// server closed an idle connection instead, it could lose a request that is in flight.
//
// Peers cannot go elsewhere while this process has keys, and would pay for a handshake with each request.
// They keep their connections while hasKeys returns true. It is nil for a port that no peer uses.
func CloseAfter(ctx context.Context, hasKeys func() bool, next http.Handler) http.Handler {
	mustReturn := func(req *http.Request) bool {
		return hasKeys != nil && req.Header[headerRoute] != nil && hasKeys()
	}
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if ctx.Err() != nil && req.Header["Upgrade"] == nil && !mustReturn(req) {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, req)
	})
}

// CloseUnusedAtShutdown makes the server's Shutdown close the connections that have had no request.
// net/http would wait for them for over 5s, although it serves no request that arrives after Shutdown.
// A peer has such a connection if its request got another one during the dial.
//
// Call it before the server starts. It keeps the server's ConnState.
func CloseUnusedAtShutdown(server *http.Server) {
	var unused sync.Map // its keys are connections
	var isShuttingDown atomic.Bool
	closeUnused := func() {
		for conn := range unused.Range {
			_ = conn.(net.Conn).Close()
		}
	}
	server.RegisterOnShutdown(func() {
		isShuttingDown.Store(true)
		closeUnused()
	})
	next := server.ConnState
	server.ConnState = func(conn net.Conn, state http.ConnState) {
		if state == http.StateNew {
			unused.Store(conn, nil)
			if isShuttingDown.Load() { // it was accepted just before the listener closed
				closeUnused()
			}
		} else {
			unused.Delete(conn)
		}
		if next != nil {
			next(conn, state)
		}
	}
}
