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
// On a port for peers, they keep their connections. They follow the placements, so closing would not send
// them elsewhere, but cost a handshake for each request. That also holds for their late requests, after
// the last key has left: those must be rejected quickly, before the port closes.
func CloseAfter(ctx context.Context, forPeers bool, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		isFromPeer := forPeers && req.Header[headerRoute] != nil
		if ctx.Err() != nil && req.Header["Upgrade"] == nil && !isFromPeer {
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
