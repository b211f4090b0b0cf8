package service

import (
	"net/http"
	"slices"

	"github.com/berth/berth/lookupclient/httproute"
	routing "github.com/berth/berth/lookupclient/internal/route"
	"github.com/berth/berth/lookupclient/peertls"
)

const headerRoute = "Berth-Route" // of package httproute

// newMux returns a mux that runs each route on the owner of its identity, if trust admits the caller.
func (s *Service) newMux(routes []route, trust *peertls.Trust) *http.ServeMux {
	mux := http.NewServeMux()
	for _, r := range routes {
		routed := s.Router().Handler(httproute.PathValue(r.kind, "key"), r.serve)
		mux.HandleFunc(r.pattern, func(w http.ResponseWriter, req *http.Request) {
			if trust.Admit(w, req, r.kind) {
				routed.ServeHTTP(w, req)
			}
		})
	}
	return mux
}

// application returns the user's handler around the routes of Handle.
func (s *Service) application(trust *peertls.Trust) http.Handler {
	mux := s.newMux(s.routes, trust)
	switch {
	case s.Handler != nil:
		return httproute.Outermost(s.Handler(mux))
	case s.OnArrival != nil:
		return httproute.Outermost(mux) // it tells the router that the writer's wrappers run only once
	}
	return mux
}

// keepServerWriter lets the routers interrupt a stalled client, even if middleware wraps the writer without Unwrap.
func keepServerWriter(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		ctx, end := routing.WithServerWriter(req.Context(), w)
		defer end()
		req = req.WithContext(ctx)
		defer removeUploads(req)
		next.ServeHTTP(w, req)
	})
}

// splitHandlers are the handlers of a service that has PeerListen.
type splitHandlers struct {
	application http.Handler
	peerRoutes  *http.ServeMux
	trust       *peertls.Trust
}

func (s *Service) newSplitHandlers(trust *peertls.Trust) *splitHandlers {
	// The application also serves users, who have no certificate. servePeer checks the peers that call it.
	return &splitHandlers{
		application: s.application(nil),
		peerRoutes:  s.newMux(s.peerRoutes, trust),
		trust:       trust,
	}
}

func (h *splitHandlers) isPeerRoute(req *http.Request) bool {
	_, pattern := h.peerRoutes.Handler(req)
	return pattern != ""
}

// isProbe reports whether a request is for one of the application's own health checks, which may use either port.
func (h *splitHandlers) isProbe(req *http.Request) bool {
	return slices.Contains(probePaths, req.URL.Path) && !h.isPeerRoute(req)
}

// public returns the handler for Listen. onArrival may be nil.
func (h *splitHandlers) public(onArrival func(http.Handler) http.Handler) http.Handler {
	var next http.Handler = http.HandlerFunc(h.servePublic)
	if onArrival != nil {
		next = onArrival(next)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		delete(req.Header, headerRoute) // no peer uses this port, so it can only be forged
		next.ServeHTTP(w, req)
	})
}

// removeUploads deletes the temporary files of a request's copy. net/http does so only for the original.
func removeUploads(req *http.Request) {
	if req.MultipartForm != nil {
		_ = req.MultipartForm.RemoveAll() // the handler may have moved them
	}
}

// servePublic serves a request at Listen.
func (h *splitHandlers) servePublic(w http.ResponseWriter, req *http.Request) {
	// A public pattern may cover a peer's too. The router would then forward the request to the
	// owner's peer port, which also serves the peers' routes.
	if h.isPeerRoute(req) {
		http.NotFound(w, req)
		return
	}
	h.application.ServeHTTP(w, req)
}

// servePeer serves a request at PeerListen.
func (h *splitHandlers) servePeer(w http.ResponseWriter, req *http.Request) {
	// Every router sends the header. A load balancer does not, and here its users could reach the peer routes.
	if h.trust == nil && req.Header[headerRoute] == nil && !h.isProbe(req) {
		const text = "berth: this port is PeerListen, for the other instances; point your load balancer at Listen"
		http.Error(w, text, http.StatusMisdirectedRequest)
		return
	}
	to, err := routing.Parse(req.Header[headerRoute])
	if h.isPeerRoute(req) {
		h.serveCall(w, req, to)
		return
	}
	// The router rejects a request whose header and path name different identities. Without a valid
	// header the kind is empty, which needs a certificate for all kinds.
	var kind string
	if err == nil {
		kind = to.Identity.Kind
	}
	if !h.trust.Admit(w, req, kind) {
		return
	}
	if to.Client != "" { // it needs no signature, because no user can reach this port
		req = req.WithContext(req.Context()) // a copy: the server owns the original
		req.RemoteAddr = to.RemoteAddr(req.RemoteAddr)
		defer removeUploads(req)
	}
	// A forwarded request still has its user's credentials, and the handler may need what the
	// middleware makes of them.
	h.application.ServeHTTP(w, req)
}

// serveCall serves a request at PeerListen that matches a route of HandlePeer.
func (h *splitHandlers) serveCall(w http.ResponseWriter, req *http.Request, to routing.Route) {
	// A gateway, or a process that lacks this route, has forwarded a user's request.
	if to.Client != "" {
		http.NotFound(w, req)
		return
	}
	h.peerRoutes.ServeHTTP(w, req.WithContext(routing.WithPeerCall(req.Context())))
}
