package peertls

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/httproute"
)

// fleet has the trust of two members, and their CA.
type fleet struct {
	dir           string
	ca            *mtls.Authority
	owner, caller *Trust
}

func newFleet(t testing.TB) *fleet {
	f := &fleet{dir: t.TempDir()}
	var err error
	if f.ca, _, err = mtls.OpenAuthority(f.dir); err != nil {
		t.Fatal(err)
	}
	f.owner, f.caller = must(Open(Config{TLS: f.issue("owner")})), must(Open(Config{TLS: f.issue("caller")}))
	return f
}

func (f *fleet) issue(name string) mtls.Files {
	return must(f.ca.IssueProfile(name, time.Hour, mtls.Profile{Role: role.Member}))
}

// countingListener counts TCP connections. Each of them costs a handshake.
type countingListener struct {
	net.Listener
	accepted atomic.Int64
}

func (l *countingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		l.accepted.Add(1)
	}
	return c, err
}

// startServer serves handler on a loopback port, whose listener it passes through secure.
func startServer(t testing.TB, secure func(net.Listener) net.Listener, handler http.HandlerFunc) (url string, _ *countingListener) {
	l := &countingListener{Listener: must(net.Listen("tcp", "127.0.0.1:0"))}
	server := &http.Server{Handler: handler}
	go func() { _ = server.Serve(secure(l)) }()
	t.Cleanup(func() { _ = server.Close() })
	return "https://" + l.Addr().String(), l
}

func clientOf(t testing.TB, transport *http.Transport) *http.Client {
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// unsharedTransport makes a TLS connection for each concurrent request, as a user's own transport does.
func unsharedTransport(trust *Trust) *http.Transport {
	transport := httproute.NewTransport(nil)
	transport.DialTLSContext = func(ctx context.Context, _, address string) (net.Conn, error) { return trust.Dial(ctx, address) }
	return transport
}

func TestTransport_BacklogNeedsFewHandshakes(t *testing.T) {
	const backlog = 500
	f := newFleet(t)
	var arrived sync.WaitGroup
	arrived.Add(backlog)
	url, port := startServer(t, f.owner.Listener, func(http.ResponseWriter, *http.Request) {
		arrived.Done()
		arrived.Wait() // so that no request can reuse the connection of another
	})
	client := clientOf(t, f.caller.Transport())

	var served sync.WaitGroup
	for range backlog {
		served.Go(func() { _ = must(client.Post(url, "", nil)).Body.Close() })
	}
	served.Wait()

	// One is enough, but each stall of the machine can add another.
	if got := port.accepted.Load(); got > 5 {
		t.Errorf("a backlog of %d requests needed %d handshakes, want at most 5", backlog, got)
	}
}
