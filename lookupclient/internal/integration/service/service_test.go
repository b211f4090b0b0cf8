package service_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/internal/scratch"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/lookupclient/peertls"
	"github.com/berth/berth/lookupclient/prommetrics"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/placement"
)

func TestMain(m *testing.M) { os.Exit(scratch.Tests(m)) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newCluster(t *testing.T) *lookuptest.Cluster {
	return lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute})
}

// newService returns a service whose carts respond with its name.
func newService(c *lookuptest.Cluster, name string) *service.Service {
	s := &service.Service{Listen: "127.0.0.1:0", Client: c.Config(name)}
	s.Client.Logger = slog.New(slog.DiscardHandler)
	s.Host("cart", lookupclient.Kind{})
	s.Handle("/carts/{key}", "cart", func(w http.ResponseWriter, _ *http.Request, _ *lookupclient.Activation) { fmt.Fprint(w, name) })
	return s
}

// start runs s with two routes of its own, and waits until it has joined.
func start(t *testing.T, s *service.Service) (url string, stop func() error) {
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	joined, result := make(chan struct{}), make(chan error, 1)
	s.Handler = func(routes *http.ServeMux) http.Handler {
		defer close(joined)
		routes.HandleFunc("/livez", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "ok") })
		routes.HandleFunc("/again", callItself)
		return routes
	}
	go func() { result <- s.Run(ctx) }()
	select {
	case <-joined:
	case err := <-result:
		t.Fatal(err)
	}
	stop = sync.OnceValue(func() error { cancel(); return <-result })
	t.Cleanup(func() { _ = stop() })
	return s.Router().Scheme + "://" + s.Router().Member.Address(), stop
}

// callItself repeats its request, and waits for the response. It needs a MaxInFlight to end.
func callItself(_ http.ResponseWriter, req *http.Request) {
	must(http.Get("http://" + req.Host + req.URL.Path)).Body.Close()
}

func expect(t *testing.T, transport http.RoundTripper, url, want string) {
	t.Helper()
	resp, err := (&http.Client{Transport: transport}).Get(url)
	if err != nil {
		t.Error(err)
		return
	}
	defer resp.Body.Close()
	if got := string(must(io.ReadAll(resp.Body))); !strings.HasPrefix(got, want) {
		t.Errorf("%s: got %q, want %q", url, got, want)
	}
}

func TestRun_ForwardsAndHandsOver(t *testing.T) {
	ca, _, err := mtls.OpenAuthority(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	trustOf := func(r role.Role) *peertls.Trust {
		return must(peertls.Open(peertls.Config{TLS: must(ca.IssueProfile(r.String(), time.Hour, mtls.Profile{Role: r}))}))
	}
	member, reader := trustOf(role.Member), trustOf(role.Reader)
	web := httptest.NewTLSServer(nil) // for its certificate
	defer web.Close()
	browser := web.Client().Transport.(*http.Transport)
	for name, tt := range map[string]struct {
		transport http.RoundTripper
		configure func(*service.Service)
	}{
		"plain":      {browser, func(*service.Service) {}},
		"mutual TLS": {member.Transport(), func(s *service.Service) { s.Trust = member }},
		"TLS": {browser, func(s *service.Service) {
			s.Server = &http.Server{TLSConfig: &tls.Config{Certificates: web.TLS.Certificates, RootCAs: browser.TLSClientConfig.RootCAs}}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			first, second := newService(c, "first"), newService(c, "second")
			tt.configure(first)
			tt.configure(second)
			url, stop := start(t, first)
			expect(t, tt.transport, url+"/carts/1", "first")
			url, _ = start(t, second)
			expect(t, tt.transport, url+"/carts/1", "first")
			if first.Trust != nil {
				expect(t, reader.Transport(), url+"/carts/1", "berth: the certificate has the role reader")
			}
			if err := stop(); err != nil {
				t.Error(err)
			}
			// Without a ShutdownDelay, a request can still take the connection that the first has just closed.
			proctest.Await(t, "the second still caches the owner", func() bool {
				_, err := second.Router().Client.Lookup(t.Context(), placement.Identity{Kind: "cart", Key: "1"})
				return errors.Is(err, lookupclient.ErrNotPlaced)
			})
			expect(t, tt.transport, url+"/carts/1", "second")
		})
	}
}

// The server keeps serving while a stop waits for a handler.
func TestRun_LeavesBeforeTheServerStops(t *testing.T) {
	s := newService(newCluster(t), "first")
	transport := &http.Transport{DisableKeepAlives: true}
	running := make(chan struct{})
	s.Handle("/slow/{key}", "cart", func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
		close(running)
		<-a.Stopping()
		expect(t, transport, "http://"+s.Router().Member.Address()+"/livez", "ok")
		fmt.Fprint(w, "finished")
	})
	url, stop := start(t, s)
	go func() { <-running; _ = stop() }()
	expect(t, transport, url+"/slow/1", "finished")
	if err := stop(); err != nil {
		t.Error(err)
	}
}

func TestRun_Invalid(t *testing.T) {
	c := newCluster(t)
	for want, spoil := range map[string]func(*service.Service){
		"hosted twice": func(s *service.Service) { s.Host("cart", lookupclient.Kind{}) },
		"not hosted":   func(s *service.Service) { s.Handle("/{key}", "crat", nil) },
		"wildcard":     func(s *service.Service) { s.Handle("/{id}", "cart", nil) },
		"Addr":         func(s *service.Service) { s.Server = &http.Server{Addr: s.Listen} },
		"choose one": func(s *service.Service) {
			s.Trust = new(peertls.Trust)
			s.Server = &http.Server{TLSConfig: new(tls.Config)}
		},
		"RunDir":              func(s *service.Service) { s.Member.RunDir = t.TempDir() + "/missing" },
		"needs PeerListen":    func(s *service.Service) { s.HandlePeer("/{key}", "cart", nil) },
		"PeerListen: listen":  func(s *service.Service) { s.PeerListen = "8081" },
		"AdminListen: listen": func(s *service.Service) { s.AdminListen = ":99999" },
		"ShutdownDelay":       func(s *service.Service) { s.ShutdownDelay = -time.Second },
		"needs AdminListen":   func(s *service.Service) { s.Metrics = prommetrics.New() },
		"MeterProvider":       func(s *service.Service) { s.Metrics = prommetrics.New(); s.Client.MeterProvider = s.Metrics },
		"only once":           func(s *service.Service) { start(t, s) },
	} {
		s := newService(c, "first")
		spoil(s)
		if err := s.Run(t.Context()); !errors.Is(err, lookupclient.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want ErrInvalid with %q", err, want)
		}
	}
}
