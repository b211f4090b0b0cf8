// Package servicetest runs a [service.Service] in a test, on a cluster of package lookuptest:
//
//	cluster := lookuptest.Start(t, lookuptest.Config{})
//	shop := servicetest.Start(t, cluster, "shop-1", newService(db))
//	resp, err := http.Post(shop.URL+"/carts/42", "application/json", item)
//
// That service listens on loopback. For virtual time, use [StartInMemory]. Give each test an empty database
// or table: its cluster starts with small epochs, which the rows of an earlier test reject as stale.
package servicetest

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/placement"
)

// Process is a running service.
type Process struct {
	// URL is the base URL of Listen, such as http://127.0.0.1:12345.
	URL string
	// AdminURL is the base URL of AdminListen.
	AdminURL string
	// Client reaches both URLs. After Start, it is [http.DefaultClient].
	Client *http.Client

	stop      func()      // ends the current run
	isStopped atomic.Bool // Stop has been called
}

// Start runs s as the member and host with the given name, and waits until it serves. The service
// stops when the test ends. An error of Run fails the test.
//
// Start replaces the settings that belong to a deployment: the addresses, the servers and their TLS
// files, the member's name, RunDir and ShutdownDelay. By default, the service logs to the test.
func Start(t testing.TB, cluster *lookuptest.Cluster, name string, s *service.Service) *Process {
	t.Helper()
	chooseAddresses(t, s)
	adaptSettings(t, cluster, name, s)
	p := newProcess(s) // before Run, in which the Server may get a TLSConfig for HTTP/2
	p.run(t, name, s, s.Run)
	t.Cleanup(p.Stop)
	return p
}

// run calls serve until the process stops, and waits until s has joined.
func (p *Process) run(t testing.TB, name string, s *service.Service, serve func(context.Context) error) {
	t.Helper()
	handler := s.Handler
	joined := notifyOfJoin(s)
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan error, 1)
	go func() { result <- serve(ctx) }()
	select {
	case <-joined:
	case err := <-result:
		cancel()
		t.Fatalf("servicetest: start %s: %v", name, err)
	}

	p.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-result; err != nil {
			t.Errorf("servicetest: %s: %v", name, err)
		}
		s.Handler = handler // for the next run
	})
}

// Stop shuts the service down gracefully, as SIGTERM does, and waits until it has stopped.
func (p *Process) Stop() {
	p.isStopped.Store(true)
	p.stop()
}

func newProcess(s *service.Service) *Process {
	p := &Process{URL: "http://" + s.Listen, AdminURL: "http://" + s.AdminListen, Client: http.DefaultClient}
	servesHTTPS := s.Server != nil && s.Server.TLSConfig != nil
	if needsCertificate := s.Trust != nil && s.PeerListen == ""; servesHTTPS || needsCertificate {
		p.URL = "https://" + s.Listen
	}
	return p
}

func chooseAddresses(t testing.TB, s *service.Service) {
	s.Listen = freeport.Address(t)
	s.AdminListen = freeport.Address(t)
	// An empty address may come from a variable that the test lacks. But with Trust, it means that all
	// callers need a certificate.
	if s.PeerListen != "" || s.Trust == nil {
		s.PeerListen = freeport.Address(t)
	}
}

func adaptSettings(t testing.TB, cluster *lookuptest.Cluster, name string, s *service.Service) {
	s.ShutdownDelay = lookupclient.Never

	s.Member.Name = placement.MemberID(name)
	s.Member.Address = ""
	s.Member.RunDir = ""
	private.Of(s).IgnoreEnvironment()

	config := cluster.Config(name)
	s.Client.Servers = config.Servers
	s.Client.Dial = config.Dial
	s.Client.Cluster = ""
	s.Client.TLS = lookupclient.TLSFiles{}
	s.Client.CRLFile = ""
	if s.Client.Logger == nil {
		s.Client.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
	}
}

// notifyOfJoin returns a channel that is closed when the service has joined and has its handler. Its
// ports already accept connections then.
func notifyOfJoin(s *service.Service) <-chan struct{} {
	joined := make(chan struct{})
	handler := s.Handler
	s.Handler = func(routes *http.ServeMux) http.Handler {
		defer close(joined)
		if handler == nil {
			return routes
		}
		return handler(routes)
	}
	return joined
}
