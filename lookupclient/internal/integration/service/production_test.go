package service_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/lookupclient/peertls"
	"github.com/berth/berth/lookupclient/prommetrics"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/lookupclient/service/servicetest"
	"github.com/berth/berth/placement"
)

type userKey struct{}

// newShop returns a service with authentication. Its public pattern covers that of its peers.
func newShop(name string) *service.Service {
	s := &service.Service{}
	s.Host("cart", lookupclient.Kind{})
	s.Handle("/carts/{key}/", "cart", func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
		fmt.Fprint(w, name, " serves ", r.Context().Value(userKey{}))
	})
	s.HandlePeer("/carts/{key}/refund", "cart", func(w http.ResponseWriter, _ *http.Request, _ *lookupclient.Activation) {
		fmt.Fprint(w, name, " refunds")
	})
	s.Handler = func(routes *http.ServeMux) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			user := r.Header.Get("User")
			if user == "" {
				http.Error(w, "no user", http.StatusUnauthorized)
				return
			}
			routes.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), userKey{}, user)))
		})
	}
	return s
}

// get returns the status and the body of a response, or the error. header has pairs of names and values.
func get(transport http.RoundTripper, url string, header ...string) string {
	req, err := http.NewRequest("GET", url, nil)
	if err != nil {
		return err.Error()
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body) // a short body fails the comparison
	return fmt.Sprint(resp.StatusCode, " ", string(body))
}

func want(t *testing.T, got, text string) {
	t.Helper()
	if !strings.Contains(got, text) {
		t.Errorf("got %q, want %q", got, text)
	}
}

// issuer returns a function that issues certificates of one CA.
func issuer(t *testing.T) func(name string, profile mtls.Profile) lookupclient.TLSFiles {
	ca, _, err := mtls.OpenAuthority(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return func(name string, profile mtls.Profile) lookupclient.TLSFiles {
		files, err := ca.IssueProfile(name, time.Hour, profile)
		if err != nil {
			t.Fatal(err)
		}
		return files
	}
}

func trustOf(t *testing.T, files lookupclient.TLSFiles) *peertls.Trust {
	// The grant lets a certificate without a role connect, so that the service decides about it.
	trust, err := peertls.Open(peertls.Config{TLS: files, Grants: []string{"member=*"}})
	if err != nil {
		t.Fatal(err)
	}
	return trust
}

func TestPeerListen(t *testing.T) {
	issue := issuer(t)
	member := trustOf(t, issue("shop", mtls.Profile{Role: role.Member, Kinds: []string{"cart"}}))
	cluster := newCluster(t)
	first, second := newShop("first"), newShop("second")
	for _, s := range []*service.Service{first, second} {
		s.PeerListen = "127.0.0.1:0"
		s.Trust = member
	}
	owner := servicetest.Start(t, cluster, "first", first).URL
	want(t, get(nil, owner+"/carts/1/", "User", "ann"), "200 first serves ann")
	other := servicetest.Start(t, cluster, "second", second).URL
	cart := placement.Identity{Kind: "cart", Key: "1"}

	t.Run("a forwarded request keeps its user", func(t *testing.T) {
		want(t, get(nil, other+"/carts/1/", "User", "ann"), "200 first serves ann")
		want(t, get(nil, other+"/carts/1/"), "401")
	})
	t.Run("a call needs no user", func(t *testing.T) {
		want(t, get(second.Router().RoundTripper(cart), "http://shop/carts/1/refund"), "200 first refunds")
		want(t, get(first.Router().RoundTripper(cart), "http://shop/carts/1/refund"), "200 first refunds")
		want(t, get(second.Router().RoundTripper(cart), "http://shop/carts/1/"), "401")
	})
	t.Run("the public port hides the peers' routes", func(t *testing.T) {
		for _, base := range []string{owner, other} {
			for _, path := range []string{"/carts/1/refund", "/carts/1/%72efund", "/carts/1/x/../refund", "/carts/1//refund"} {
				want(t, get(nil, base+path, "User", "ann"), "404")
			}
		}
	})
	t.Run("the public port ignores a routing header", func(t *testing.T) {
		want(t, get(nil, other+"/carts/1/", "User", "ann", "Berth-Route", "cart/1;epoch=1"), "200 first serves ann")
	})
	t.Run("the peer port checks roles and kinds", func(t *testing.T) {
		callAs := func(name string, profile mtls.Profile) string {
			transport := trustOf(t, issue(name, profile)).Transport()
			defer transport.CloseIdleConnections()
			router := httproute.Router{Client: cluster.Client(), Scheme: "https", Transport: transport}
			return get(router.RoundTripper(cart), "http://shop/carts/1/refund")
		}
		want(t, callAs("gateway", mtls.Profile{Role: role.Client, Kinds: []string{"cart"}}), "200 first refunds")
		want(t, callAs("reader", mtls.Profile{Role: role.Reader}), "403 berth: the certificate has the role reader")
		want(t, callAs("rooms", mtls.Profile{Role: role.Member, Kinds: []string{"room"}}), "403 berth: the certificate is limited")
		want(t, get(member.Transport(), "https://"+first.PeerListen+"/carts/1/refund"), "200 first refunds")
		if got := get(nil, "http://"+first.PeerListen+"/carts/1/refund"); strings.HasPrefix(got, "200") {
			t.Errorf("without a certificate: got %q, want a failure", got)
		}
	})
}

// run starts a shop on addresses that the test knows, and returns the result of Run.
func run(ctx context.Context, t *testing.T, s *service.Service) <-chan error {
	s.Listen, s.PeerListen, s.AdminListen = freeport.Address(t), freeport.Address(t), freeport.Address(t)
	s.Client.Logger = slog.New(slog.DiscardHandler)
	result := make(chan error, 1)
	go func() { result <- s.Run(ctx) }()
	return result
}

func awaitReadiness(t *testing.T, s *service.Service, text string) {
	t.Helper()
	proctest.Await(t, "/readyz is not "+text, func() bool { return strings.HasPrefix(get(nil, "http://"+s.AdminListen+"/readyz"), text) })
	want(t, get(nil, "http://"+s.AdminListen+"/livez"), "200")
}

func TestReadiness_FollowsTheLease(t *testing.T) {
	cluster := lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: 2 * time.Second})
	s := newShop("first")
	s.Client = cluster.Config("first")
	cluster.CutMember("first")
	ctx, cancel := context.WithCancel(t.Context())
	result := run(ctx, t, s)
	awaitReadiness(t, s, "503 the member has not joined")
	cluster.Heal()
	awaitReadiness(t, s, "200")
	cluster.CutMember("first")
	awaitReadiness(t, s, "503 the member has no lease")
	cluster.Heal()
	awaitReadiness(t, s, "200")
	cancel()
	<-result // on a busy machine, the short lease may expire again
}

func TestShutdownDelay_KeepsForwarding(t *testing.T) {
	cluster := newCluster(t)
	s := newShop("first")
	s.Client = cluster.Config("first")
	s.ShutdownDelay = 3 * time.Second
	ctx, cancel := context.WithCancel(t.Context())
	result := run(ctx, t, s)
	awaitReadiness(t, s, "200")
	url := "http://" + s.Listen + "/carts/1/"
	want(t, get(nil, url, "User", "ann"), "200 first")
	servicetest.Start(t, cluster, "second", newShop("second"))

	cancel()
	<-s.Router().Member.Done()
	awaitReadiness(t, s, "503 the service is shutting down")
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if !resp.Close {
		t.Error("the response leaves its connection open, so the shutdown would close it under a later request")
	}
	want(t, get(nil, url, "User", "ann"), "200 second")
	if err := <-result; err != nil {
		t.Error(err)
	}
}

func TestMetrics(t *testing.T) {
	s := newShop("first")
	s.Metrics = prommetrics.New()
	p := servicetest.Start(t, newCluster(t), "first", s)
	want(t, get(nil, p.URL+"/carts/1/", "User", "ann"), "200")
	metrics := get(nil, p.AdminURL+"/metrics")
	for _, series := range []string{
		`berth_member_activations{kind="cart",member="first"} 1`,
		`berth_member_starts_total{kind="cart",member="first",outcome="ok"} 1`,
		`berth_member_lease_remaining_seconds{member="first"}`,
		"berth_client_resolve_duration_seconds_bucket{",
		"go_goroutines",
	} {
		want(t, metrics, series)
	}
}

func TestEnvironment(t *testing.T) {
	issue := issuer(t)
	server := issue("s1", mtls.Profile{Role: role.Server, Hosts: []string{"127.0.0.1"}})
	member := issue("shop", mtls.Profile{Role: role.Member})
	lab := proctest.New(t)
	lab.TLS = member
	lab.StartServers(1, "--tls-cert", server.Cert, "--tls-key", server.Key, "--tls-ca", server.CA, "--member-ttl", "1m",
		"--grant", "member=granted-shop")
	t.Setenv("BERTH_SERVER", lab.Servers[0])
	t.Setenv("BERTH_TLS_CERT", member.Cert)
	t.Setenv("BERTH_TLS_KEY", member.Key)
	t.Setenv("BERTH_TLS_CA", member.CA)

	t.Run("the files secure the client and the peer port", func(t *testing.T) {
		t.Setenv("BERTH_GRANT", "reader=other, client=granted")
		s := newShop("first")
		ctx, cancel := context.WithCancel(t.Context())
		result := run(ctx, t, s)
		awaitReadiness(t, s, "200")
		want(t, get(nil, "http://"+s.Listen+"/carts/1/", "User", "ann"), "200 first")
		refund := "https://" + s.PeerListen + "/carts/1/refund"
		want(t, get(trustOf(t, issue("granted", mtls.Profile{})).Transport(), refund), "200 first refunds")
		if got := get(trustOf(t, issue("unknown", mtls.Profile{})).Transport(), refund); strings.HasPrefix(got, "200") {
			t.Errorf("without a role: got %q, want a failure", got)
		}
		cancel()
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
	t.Run("its own certificate needs a role or a grant", func(t *testing.T) {
		own := issue("granted-shop", mtls.Profile{})
		t.Setenv("BERTH_TLS_CERT", own.Cert)
		t.Setenv("BERTH_TLS_KEY", own.Key)
		want(t, fmt.Sprint(<-run(t.Context(), t, newShop("first"))), "has no role: issue it with berth certs --role member")

		t.Setenv("BERTH_GRANT", "member=granted-shop")
		t.Setenv("BERTH_REQUIRE_ROLES", "true")
		s := newShop("first")
		ctx, cancel := context.WithCancel(t.Context())
		result := run(ctx, t, s)
		awaitReadiness(t, s, "200")
		want(t, get(trustOf(t, own).Transport(), "https://"+s.PeerListen+"/carts/1/refund"), "200 first refunds")
		cancel()
		lab.Must(<-result)
	})
	t.Run("roles cannot be made optional", func(t *testing.T) {
		t.Setenv("BERTH_REQUIRE_ROLES", "false")
		withoutPeerPort := newShop("first")
		withoutPeerPort.PeerListen = ""
		for _, s := range []*service.Service{newShop("first"), withoutPeerPort} {
			want(t, fmt.Sprint(<-run(t.Context(), t, s)), "then remove this setting")
		}
	})
	for variable, value := range map[string]string{
		"BERTH_TLS_CERT": t.TempDir() + "/missing", "BERTH_TLS_CRL": member.Key, "BERTH_REQUIRE_ROLES": "yes", "BERTH_GRANT": "client",
	} {
		t.Run("an error names "+variable, func(t *testing.T) {
			t.Setenv(variable, value)
			err := <-run(t.Context(), t, newShop("first"))
			if !errors.Is(err, lookupclient.ErrInvalid) || !strings.Contains(err.Error(), variable) {
				t.Errorf("got %v, want ErrInvalid with %s", err, variable)
			}
		})
	}
	t.Run("an error names an incomplete set of files", func(t *testing.T) {
		t.Setenv("BERTH_TLS_CERT", "")
		want(t, fmt.Sprint(<-run(t.Context(), t, newShop("first"))), "BERTH_TLS_CA")
	})
	t.Run("the processes forward without TLS only if that is harmless or allowed", func(t *testing.T) {
		const remote = "shop.invalid:8080" // nothing dials it
		for name, tt := range map[string]struct {
			change    func(*service.Service)
			isRefused bool
		}{
			"a wildcard":      {func(s *service.Service) { s.Member.Address = ":8080" }, true},
			"a remote name":   {func(s *service.Service) { s.Member.Address = remote }, true},
			"loopback":        {func(*service.Service) {}, false},
			"localhost":       {func(s *service.Service) { s.Member.Address = "localhost:8080" }, false},
			"AllowPlainPeers": {func(s *service.Service) { s.Member.Address, s.AllowPlainPeers = remote, true }, false},
			"PeerListen":      {func(s *service.Service) { s.Member.Address, s.PeerListen = remote, "127.0.0.1:0" }, false},
			"Trust":           {func(s *service.Service) { s.Member.Address, s.Trust = remote, trustOf(t, member) }, false},
			"HTTPS": {func(s *service.Service) {
				pair, err := tls.LoadX509KeyPair(server.Cert, server.Key)
				lab.Must(err)
				s.Member.Address = remote
				s.Server = &http.Server{TLSConfig: &tls.Config{Certificates: []tls.Certificate{pair}}}
			}, false},
		} {
			ctx, cancel := context.WithCancel(t.Context())
			s := &service.Service{Listen: "127.0.0.1:0"}
			s.Client.Logger = slog.New(slog.DiscardHandler)
			s.Host("cart", lookupclient.Kind{})
			s.Handler = func(routes *http.ServeMux) http.Handler { cancel(); return routes }
			tt.change(s)
			err := s.Run(ctx)
			cancel()
			isRefused := errors.Is(err, lookupclient.ErrInvalid) && strings.Contains(err.Error(), "PeerListen")
			if isRefused != tt.isRefused || (err != nil && !isRefused) {
				t.Errorf("%s: got %v; want a refusal: %v", name, err, tt.isRefused)
			}
		}
	})
	t.Run("a program with its own servers gets no files", func(t *testing.T) {
		servicetest.Start(t, newCluster(t), "first", newShop("first"))
	})
}
