package httproute_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// soleMember is a process that becomes the owner of every cart, in virtual time.
type soleMember struct {
	transport *http.Transport
	received  atomic.Int64 // requests at its port
}

func startSoleMember(t *testing.T, kind lookupclient.Kind, serve httproute.HandlerFunc) *soleMember {
	cluster, network := lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute}), raftnodetest.NewNetwork()
	m := &soleMember{transport: transportOn(network, "m")}
	member := cluster.Join(lookupclient.MemberConfig{Name: "m", Address: "m:80", Kinds: map[string]lookupclient.Kind{"cart": kind}})
	router := &httproute.Router{Client: cluster.Client(), Member: member, Transport: m.transport}

	mux := http.NewServeMux()
	mux.Handle("/carts/{key}", router.Handler(httproute.PathValue("cart", "key"), serve))
	mux.Handle("/events/{key}", router.SubscriberHandler(httproute.PathValue("cart", "key"), serve))
	server := &http.Server{ErrorLog: log.New(io.Discard, "", 0)}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		m.received.Add(1)
		mux.ServeHTTP(w, r)
	})
	serveOn(t, network, "m", server)
	return m
}

// transportOn returns a transport of a host in virtual time.
func transportOn(network *raftnodetest.Network, host string) *http.Transport {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		return network.Host(host).Dial(ctx, address)
	}
	return &http.Transport{DialContext: dial, DisableKeepAlives: true}
}

// serveOn runs a server at port 80 of a host, until the end of the test.
func serveOn(t *testing.T, network *raftnodetest.Network, host string, server *http.Server) {
	listener, err := network.Host(host).Listen(host + ":80")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() {
		time.Sleep(time.Second) // the server closes its last connections
		_ = server.Close()
	})
}

func (m *soleMember) post(path, body string) (response, error) {
	return read((&http.Client{Transport: m.transport}).Post("http://m:80"+path, "text/plain", strings.NewReader(body)))
}

// wantEcho sends a request to the handler echo, which must take no second hop.
func (m *soleMember) wantEcho(t *testing.T, route, key, body string) {
	t.Helper()
	resp, err := m.post(route+key, body)
	if got := m.received.Swap(0); err != nil || resp.body != key+":"+body || got != 1 {
		t.Errorf("%s: got %.20q and %v after %d requests, want the body after one", route+key, resp.body, err, got)
	}
}

// loadSlowly outlasts the delay after which a router reads the body itself.
func loadSlowly(context.Context, *lookupclient.Activation) error {
	time.Sleep(time.Second)
	return nil
}

func TestFirstRequest_TakesNoHop(t *testing.T) {
	long := strings.Repeat("0123456789", 150_000) // more than is read ahead
	for name, kind := range map[string]lookupclient.Kind{"plain": {}, "serial": {Serial: true}, "slow": {Activate: loadSlowly}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := startSoleMember(t, kind, echo)
				for i, body := range []string{"", "short", long} {
					m.wantEcho(t, "/carts/", fmt.Sprint("a", i), body)
					m.wantEcho(t, "/events/", fmt.Sprint("b", i), body)
				}
			})
		})
	}
}

// The second request waits for the stop, and then finds the next activation on the same member.
func TestFirstRequest_AfterAStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		saveSlowly := func(*lookupclient.Activation, lookupclient.Deactivation) { time.Sleep(300 * time.Millisecond) }
		m := startSoleMember(t, lookupclient.Kind{Deactivate: saveSlowly}, func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
			echo(w, r, a)
			a.Stop()
		})
		m.wantEcho(t, "/carts/", "1", "first")
		m.wantEcho(t, "/carts/", "1", "second")
	})
}

func TestFirstRequest_FailsLikeTheSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		readErrors := make(chan error, 1)
		m := startSoleMember(t, lookupclient.Kind{}, func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
			switch a.Identity.Key {
			case "panic":
				panic("a bug")
			default:
				_, err := io.ReadAll(r.Body)
				readErrors <- err
			}
		})
		if resp, err := m.post("/carts/panic", ""); err != nil || resp.status != http.StatusInternalServerError {
			t.Errorf("after a panic: got %+v and %v, want status 500", resp, err)
		}

		conn, err := m.transport.DialContext(t.Context(), "tcp", "m:80")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprint(conn, "POST /carts/1 HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nnot a chunk\r\n")
		if err := <-readErrors; err == nil || errors.Unwrap(err) != nil {
			t.Errorf("from a malformed body: got %v, want the server's own error", err)
		}
	})
}
