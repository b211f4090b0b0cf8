package httproute_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/scratch"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

func TestMain(m *testing.M) { os.Exit(scratch.Tests(m)) }

func cart(key string) placement.Identity { return placement.Identity{Kind: "cart", Key: key} }

// service is a cluster with two members, m0 and m1, that serve /carts/{key...} over loopback.
type service struct {
	cluster *lookuptest.Cluster
	router  *httproute.Router // of a caller that is no member, with a cache
	members [2]member
	handled atomic.Int64 // calls of the handler
}

type member struct {
	server *httptest.Server
	mux    *http.ServeMux
	router *httproute.Router
}

// newService starts a service. Each response of serve names the member in the header Member.
func newService(t testing.TB, kind lookupclient.Kind, serve httproute.HandlerFunc) *service {
	s := &service{cluster: lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute})}
	config := s.cluster.Config("caller")
	config.Cache = 1000
	client, err := lookupclient.Open(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	s.router = &httproute.Router{Client: client}
	for i := range s.members {
		name, m := fmt.Sprint("m", i), &s.members[i]
		m.mux = http.NewServeMux()
		m.server = httptest.NewUnstartedServer(m.mux)
		m.server.Config.ErrorLog = log.New(io.Discard, "", 0)
		m.router = &httproute.Router{Client: client, Member: s.cluster.Join(lookupclient.MemberConfig{
			Name: placement.MemberID(name), Address: m.server.Listener.Addr().String(), Kinds: map[string]lookupclient.Kind{"cart": kind},
		})}
		m.mux.Handle("/carts/{key...}", m.router.Handler(httproute.PathValue("cart", "key"), func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
			s.handled.Add(1)
			w.Header().Set("Member", name)
			serve(w, r, a)
		}))
		m.server.Start()
		t.Cleanup(m.server.Close)
	}
	return s
}

// echo responds with the key and the body.
func echo(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
	body, _ := io.ReadAll(r.Body)
	fmt.Fprintf(w, "%s:%s", a.Identity.Key, body)
}

// place places a cart, and returns its placement, its owner and the other member.
func (s *service) place(t testing.TB, key string) (p lookupclient.Placement, owner, other member) {
	t.Helper()
	p, _, err := s.router.Client.Place(t.Context(), cart(key))
	if err != nil {
		t.Fatal(err)
	}
	i := p.Member[1] - '0'
	return p, s.members[i], s.members[1-i]
}

// response is a response that has been read.
type response struct {
	status int
	header http.Header
	body   string
}

func read(resp *http.Response, err error) (response, error) {
	if err != nil {
		return response{}, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return response{resp.StatusCode, resp.Header, string(body)}, err
}

// post sends a body to a cart through a router.
func post(ctx context.Context, router *httproute.Router, key string, body io.Reader) (response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "/carts/"+httproute.EscapeKey(key), body)
	if err != nil {
		return response{}, err
	}
	return read(router.Do(cart(key), req))
}

// postTo sends an empty POST to a server, without a router.
func postTo(t *testing.T, server *httptest.Server, path string, header http.Header) response {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, server.URL+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header = header.Clone()
	resp, err := read(server.Client().Do(req))
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// misdirect returns a router whose first n attempts go to host instead of the owner.
func (s *service) misdirect(host string, n int) *httproute.Router {
	transport := s.members[0].server.Client().Transport
	return &httproute.Router{Client: s.router.Client, Transport: transportFunc(func(r *http.Request) (*http.Response, error) {
		n--
		if n >= 0 {
			r.URL.Host = host
		}
		return transport.RoundTrip(r)
	})}
}
