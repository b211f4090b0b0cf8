package differential

import (
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/peertls"
	"github.com/berth/berth/placement"
)

// site is one way to build the application. Each server has all sites, as virtual hosts.
type site struct {
	framework
	inside bool // the router is inside the framework's middleware, and not around it
	serial bool
}

func (s site) String() string {
	return fmt.Sprintf("%s.inside-%t.serial-%t", s.name, s.inside, s.serial)
}

func sites() (all []site) {
	for _, f := range frameworks {
		all = append(all, site{f, false, false}, site{f, false, true}, site{f, true, false}, site{f, true, true})
	}
	return all
}

func virtualHosts(build func(site) http.Handler) http.HandlerFunc {
	hosts := map[string]http.Handler{}
	for _, s := range sites() {
		hosts[s.String()] = build(s)
	}
	return func(w http.ResponseWriter, r *http.Request) {
		if h := hosts[r.Host]; h != nil { // an agent's health check has another
			h.ServeHTTP(w, r)
		}
	}
}

func bareApplication() http.Handler {
	return virtualHosts(func(s site) http.Handler { return s.mount(http.HandlerFunc(application)) })
}

// path is a way from a client to the application.
type path struct {
	name, address string
	relayed       bool // it has a proxy
	forwarder     bool // the proxy is a member that runs the application
	agent         bool
	secure        bool
}

const pathWithStreams = "forwarder with streams"

// service is the application with its routers: two members and a gateway.
type service struct {
	t       *testing.T
	name    string
	timeout time.Duration // the ReadTimeout and WriteTimeout of the application's servers

	secure bool // members use TLS between them, and therefore HTTP/2
	// With a trust, members use berth's TLS between them, and therefore streams.
	trust *peertls.Trust

	bare, gateway string
	owner, other  *member
}

type member struct {
	name    placement.MemberID
	address string
	router  *httproute.Router
}

// startService starts a service, and places all keys on its first member.
func (c *cluster) startService(t *testing.T, s *service) *service {
	s.t = t
	s.bare = serve(t, listen(t), bareApplication(), s.timeout)
	s.owner = s.join(c.client(t), "owner")
	for _, id := range s.identities() {
		_, _, err := s.owner.router.Client.Place(t.Context(), id)
		check(t, err)
	}
	s.other = s.join(c.client(t), "other")
	s.gateway = s.startGateway(s.newRouter(c.client(t), nil))
	return s
}

// serverTLS and clientTLS have the certificate of package httptest.
var serverTLS, clientTLS = func() (_, _ *tls.Config) {
	server := httptest.NewUnstartedServer(nil)
	server.TLS = &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
	server.StartTLS()
	defer server.Close()
	return server.TLS, &tls.Config{RootCAs: server.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs}
}()

// newTrust returns the trust of a member, with a new CA.
func newTrust(t *testing.T) *peertls.Trust {
	ca, _, err := mtls.OpenAuthority(t.TempDir())
	check(t, err)
	files, err := ca.IssueProfile("member", time.Hour, mtls.Profile{Role: role.Member})
	check(t, err)
	trust, err := peertls.Open(peertls.Config{TLS: files})
	check(t, err)
	return trust
}

func (s *service) newRouter(client *lookupclient.Client, member *lookupclient.Member) *httproute.Router {
	router := &httproute.Router{Client: client, Member: member}
	if s.secure {
		router.Scheme, router.Transport = "https", httproute.NewTransport(clientTLS)
	}
	if s.trust != nil {
		router.Scheme, router.Transport = "https", s.trust.Transport()
	}
	return router
}

func (s *service) kind(serial bool) string { return fmt.Sprint(s.name, "-", serial) }

func (s *service) identities() []placement.Identity {
	return append(identitiesOf(s.kind(false)), identitiesOf(s.kind(true))...)
}

func identitiesOf(kind string) (ids []placement.Identity) {
	for _, spelling := range keys {
		key, _ := url.PathUnescape(spelling)
		ids = append(ids, placement.Identity{Kind: kind, Key: key})
	}
	return ids
}

func (s *service) paths() []path {
	if s.secure {
		return []path{{name: "forwarder with TLS", address: s.other.address, relayed: true, forwarder: true, secure: true}}
	}
	if s.trust != nil {
		return []path{{name: pathWithStreams, address: s.other.address, relayed: true, forwarder: true}}
	}
	return []path{
		{name: "owner", address: s.owner.address},
		{name: "forwarder", address: s.other.address, relayed: true, forwarder: true},
		{name: "gateway", address: s.gateway, relayed: true},
	}
}

func (s *service) startGateway(router *httproute.Router) string {
	return serve(s.t, listen(s.t), virtualHosts(func(site site) http.Handler {
		return inServeMux(router.Forward(httproute.PathValue(s.kind(site.serial), "key")))
	}), 0)
}

func (s *service) join(client *lookupclient.Client, role string) *member {
	l, peers := listen(s.t), s.trust.Listener(listen(s.t))
	if s.secure {
		peers = tls.NewListener(peers, serverTLS)
	}
	m := &member{name: placement.MemberID(s.name + "-" + role), address: l.Addr().String()}
	joined, err := client.Join(s.t.Context(), lookupclient.MemberConfig{
		Name: m.name, Address: peers.Addr().String(),
		Kinds: map[string]lookupclient.Kind{s.kind(false): {}, s.kind(true): {Serial: true, QueueTimeout: time.Minute}},
	})
	check(s.t, err)
	s.t.Cleanup(joined.Close)
	m.router = s.newRouter(client, joined)
	hosts := virtualHosts(func(site site) http.Handler {
		identify := httproute.PathValue(s.kind(site.serial), "key")
		app := http.HandlerFunc(routedApplication)
		if site.inside {
			return site.mount(m.router.Handler(identify, httproute.Wrap(app)))
		}
		return inServeMux(m.router.Handler(identify, httproute.Wrap(site.mount(app))))
	})
	handler := httproute.Outermost(hosts)
	serve(s.t, l, handler, s.timeout)
	serve(s.t, peers, handler, s.timeout)
	return m
}

func routedApplication(w http.ResponseWriter, req *http.Request) {
	if r, ok := runOf(req); ok {
		r.record("key", httproute.Activation(req.Context()).Identity.Key)
	}
	application(w, req)
}

func listen(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	return l
}

// serve serves HTTP/1.1 and HTTP/2 until the test ends, and returns the address.
func serve(t *testing.T, l net.Listener, h http.Handler, timeout time.Duration) string {
	server := &http.Server{
		Handler: h, Protocols: new(http.Protocols), ErrorLog: log.New(io.Discard, "", 0),
		ReadTimeout: timeout, WriteTimeout: timeout, ReadHeaderTimeout: time.Hour, IdleTimeout: time.Hour,
	}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetHTTP2(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	return l.Addr().String()
}
