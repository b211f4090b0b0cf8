// Package service runs an HTTP service whose processes share identities through berth. Every process
// accepts every request, and each handler runs on the owner of its identity:
//
//	s := service.Service{Listen: "10.0.0.7:8080"}
//	s.Host("cart", carts.Kind(lookupclient.Kind{}))
//	s.Handle("POST /carts/{key}", "cart", addItem)
//	err := s.Run(ctx)
//
// It only combines packages lookupclient and httproute. Use those for anything that it lacks.
package service

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/peertls"
)

// Service is one process of a service. All fields are optional. Set them, call Host and Handle, and
// then call Run once.
type Service struct {
	// Listen is the address for clients and for the other processes. Default: 127.0.0.1:8080.
	Listen string
	// Client configures the connection to the cluster. Servers defaults to the comma-separated list in
	// $BERTH_SERVER if that is set, Cache to 100,000, and Logger to [log/slog.Default].
	Client lookupclient.Config
	// Member configures the member, such as its RunDir. Address defaults to the listener's, and Name to
	// that address, with the machine's name for a wildcard host.
	Member lookupclient.MemberConfig
	// Handler returns what the process serves. It is called once the member has joined, with the routes
	// of Handle. It may add to them, put middleware around them, or return any other handler.
	Handler func(routes *http.ServeMux) http.Handler
	// Server has the HTTP server's settings, except for Addr and Handler. By default, a request's headers
	// may take 10s, and a connection may be idle for 2 minutes. With a TLSConfig, the process serves
	// HTTPS, and verifies the other processes with that configuration's RootCAs and ServerName.
	Server *http.Server
	// Trust makes the process use mutual TLS with berth's certificates instead. The routes of Handle
	// call [peertls.Trust.Admit]; other routes must do so themselves.
	Trust *peertls.Trust

	routes  []route
	hostErr error
	started atomic.Bool

	joining sync.WaitGroup // callbacks of kinds can run before Join has returned
	router  atomic.Pointer[httproute.Router]
}

type route struct {
	pattern, kind string
	serve         httproute.HandlerFunc
}

// Host adds a kind to Member.Kinds.
func (s *Service) Host(name string, kind lookupclient.Kind) {
	if s.Member.Kinds == nil {
		s.Member.Kinds = map[string]lookupclient.Kind{}
	}
	if _, twice := s.Member.Kinds[name]; twice {
		s.hostErr = fmt.Errorf("kind %q is hosted twice", name)
	}
	s.Member.Kinds[name] = kind
}

// Handle runs serve for the requests that match an [http.ServeMux] pattern. It runs on the owner of the
// identity that has the given kind, and the pattern's wildcard {key} or {key...} as its key.
// [httproute.Wrap] makes serve from any [http.Handler].
func (s *Service) Handle(pattern, kind string, serve httproute.HandlerFunc) {
	s.routes = append(s.routes, route{pattern, kind, serve})
}

// Router returns the service's router, which also has its client and member. Call it in Handler, in
// handlers and in callbacks of kinds. Before Run, it returns nil.
func (s *Service) Router() *httproute.Router {
	s.joining.Wait()
	return s.router.Load()
}

func (s *Service) validate() error {
	errs := []error{s.hostErr}
	for _, r := range s.routes {
		if _, hosted := s.Member.Kinds[r.kind]; !hosted {
			errs = append(errs, fmt.Errorf("pattern %q: kind %q is not hosted: call Host", r.pattern, r.kind))
		}
		if !strings.Contains(r.pattern, "{key}") && !strings.Contains(r.pattern, "{key...}") {
			errs = append(errs, fmt.Errorf("pattern %q: must have the wildcard {key} or {key...}", r.pattern))
		}
	}
	if server := s.Server; server != nil {
		if server.Addr != "" || server.Handler != nil {
			errs = append(errs, errors.New("the Server has an Addr or a Handler: set the Service's Listen and Handler instead"))
		}
		if server.TLSConfig != nil && s.Trust != nil {
			errs = append(errs, errors.New("both Server.TLSConfig and Trust are set: choose one"))
		}
	}
	return errors.Join(errs...)
}

func (s *Service) handler() http.Handler {
	mux := http.NewServeMux()
	for _, r := range s.routes {
		routed := s.Router().Handler(httproute.PathValue(r.kind, "key"), r.serve)
		mux.HandleFunc(r.pattern, func(w http.ResponseWriter, req *http.Request) {
			if s.Trust.Admit(w, req, r.kind) {
				routed.ServeHTTP(w, req)
			}
		})
	}
	if s.Handler == nil {
		return mux
	}
	return s.Handler(mux)
}
