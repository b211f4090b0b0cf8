package service_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/lookupclient/service/servicetest"
	"github.com/berth/berth/placement"
)

var firstCart = placement.Identity{Kind: "cart", Key: "1"}

func TestHandlePeer_RejectsForwardedUsers(t *testing.T) {
	cluster := newCluster(t)
	owner := servicetest.Start(t, cluster, "first", newShop("first")).URL
	want(t, get(nil, owner+"/carts/1/", "User", "ann"), "200 first")

	serve := func(h http.Handler) string {
		server := httptest.NewServer(h)
		t.Cleanup(server.Close)
		return server.URL
	}
	router := &httproute.Router{Client: cluster.Client()}
	identify := func(*http.Request) placement.Identity { return firstCart }
	older := &service.Service{}
	older.Host("cart", lookupclient.Kind{})
	older.Handle("/carts/{key}/", "cart", func(http.ResponseWriter, *http.Request, *lookupclient.Activation) {})
	for name, url := range map[string]string{
		"Forward":                     serve(router.Forward(identify)),
		"Standby":                     serve(router.Standby(identify)),
		"ReverseProxy":                serve(&httputil.ReverseProxy{Transport: router.RoundTripper(firstCart), Rewrite: func(*httputil.ProxyRequest) {}}),
		"a process without the route": servicetest.Start(t, cluster, "older", older).URL,
	} {
		t.Run(name, func(t *testing.T) {
			want(t, get(nil, url+"/carts/1/", "User", "ann"), "200 first serves ann")
			want(t, get(nil, url+"/carts/1/refund"), "404")
			want(t, get(nil, url+"/carts/1/refund", "Connection", "Berth-Route"), "404")
			if name != "Standby" { // it forwards no request with that header
				want(t, get(nil, url+"/carts/1/refund", "Berth-Route", "cart/1;epoch=1;chain=1"), "404")
			}
		})
	}
}

func TestHandlePeer_AcceptsCalls(t *testing.T) {
	cluster := newCluster(t)
	first, second := newShop("first"), newShop("second")
	refund := func(w http.ResponseWriter, call *http.Request) {
		if resp, err := first.Router().Do(firstCart, call); err == nil {
			defer resp.Body.Close()
			w.WriteHeader(resp.StatusCode)
			_, _ = io.Copy(w, resp.Body)
		}
	}
	call := func(w http.ResponseWriter, r *http.Request) {
		if !r.URL.Query().Has("copy") {
			refund(w, must(http.NewRequestWithContext(r.Context(), "GET", "/carts/1/refund", nil)))
			return
		}
		copied := r.Clone(context.Background())
		copied.URL.Path, copied.RequestURI = "/carts/1/refund", ""
		refund(w, copied)
	}
	first.Handler = func(routes *http.ServeMux) http.Handler {
		routes.HandleFunc("/webhook", call)
		return routes
	}
	first.Handle("/returns/{key}", "cart", httproute.Wrap(http.HandlerFunc(call)))
	first.Handle("/relays/{key}", "cart", func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
		call, _ := http.NewRequestWithContext(r.Context(), "GET", "/carts/1/refund", nil)
		first.Router().Forward(func(*http.Request) placement.Identity { return firstCart }).ServeHTTP(w, call)
	})
	url := servicetest.Start(t, cluster, "first", first).URL
	for _, path := range []string{"/returns/2", "/relays/2", "/webhook"} {
		want(t, get(nil, url+path), "200 first refunds")
	}
	for _, path := range []string{"/returns/2?copy", "/webhook?copy"} { // a user's request, whatever its path and context
		want(t, get(nil, url+path), "404")
	}

	servicetest.Start(t, cluster, "second", second)
	resp := must(second.Router().Do(firstCart, must(http.NewRequest("GET", "/carts/1/refund", nil))))
	defer resp.Body.Close()
	want(t, string(must(io.ReadAll(resp.Body))), "first refunds")
}

func TestMiddleware_ArrivalAndAddress(t *testing.T) {
	const user = "[2001:db8::7%zone;a,b]:1234"
	cluster := newCluster(t)
	var arrivals atomic.Int64
	start := func(name string) string {
		s := &service.Service{}
		s.OnArrival = func(next http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				arrivals.Add(1)
				r.RemoteAddr = r.Header.Get("X-Real-Ip") // as middleware behind a load balancer does
				next.ServeHTTP(w, r)
			})
		}
		s.Host("cart", lookupclient.Kind{})
		s.Handle("/{key}", "cart", func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
			fmt.Fprintf(w, "<%s>", r.RemoteAddr)
		})
		return servicetest.Start(t, cluster, name, s).URL + "/1"
	}
	want(t, get(nil, start("owner")), "200")
	other := start("other")
	want(t, get(nil, other, "X-Real-Ip", user, "Berth-Route", "cart/1;epoch=1;client=forged"), "200 <"+user+">")
	want(t, get(nil, other), "200 <>") // and not the forwarder's
	if got := arrivals.Load(); got != 3 {
		t.Errorf("got %d arrivals, want 3", got)
	}
}

// newSinglePortFleet returns two processes without PeerListen. w1 owns /pages/1, whose query is a delay.
func newSinglePortFleet(t *testing.T, configure func(*service.Service)) *fleet {
	f := newFleet(t, false)
	f.users.Timeout = 0
	f.configure = func(s *service.Service) {
		s.PeerListen, s.Member.Address = "", s.Listen
		s.Host("page", lookupclient.Kind{})
		s.Handle("/pages/{key}", "page", func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
			delay, _ := time.ParseDuration(r.URL.RawQuery)
			time.Sleep(delay)
			fmt.Fprint(w, r.RemoteAddr)
		})
		configure(s)
	}
	f.start("w1")
	want(t, f.sendTo("w1", http.MethodGet, "/pages/1", nil), "200")
	f.start("w2")
	return f
}

func TestSlowHandler_HasNoLimitOnTheForwarder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSinglePortFleet(t, func(*service.Service) {})
		want(t, f.sendTo("w2", http.MethodGet, "/pages/1?2m", nil), "200")
	})
}

func TestSinglePort_TrustsOnlySignedHeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSinglePortFleet(t, func(s *service.Service) { s.MaxInFlight = 1 })
		p := must(f.cluster.Client().Lookup(t.Context(), placement.Identity{Kind: "page", Key: "1"}))
		unsigned := fmt.Sprintf("page/1;epoch=%d;client=chosen", p.Epoch)
		if got := get(f.users.Transport, "http://w1:80/pages/1", "Berth-Route", unsigned); !strings.HasPrefix(got, "200") || strings.Contains(got, "chosen") {
			t.Errorf("with an unsigned header: got %q, want the connection's address", got)
		}

		f.tasks.Go(func() { f.sendTo("w1", http.MethodGet, "/pages/1?5s", nil) })
		time.Sleep(time.Second)
		want(t, get(f.users.Transport, "http://w1:80/pages/1", "Berth-Route", unsigned), "503")
		want(t, f.sendTo("w2", http.MethodGet, "/pages/1", nil), "200")
	})
}

// ownersMiddleware changes nothing. Without any, a response would pass the forwarder's.
type ownersMiddleware struct{ http.ResponseWriter }

func (w ownersMiddleware) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// http.TimeoutHandler does not limit how long a response takes to send, so the forwarder's must not either.
//
// Here the owner is slow. With a slow client, the proxy would wait for a mutex, which stops virtual time.
func TestTimeoutHandler_SparesARelayedResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSinglePortFleet(t, func(s *service.Service) {
			s.Handle("/files/{key}", "page", func(w http.ResponseWriter, _ *http.Request, _ *lookupclient.Activation) {
				_, _ = io.WriteString(w, "start, ")
				_ = http.NewResponseController(w).Flush()
				time.Sleep(3 * time.Second)
				_, _ = io.WriteString(w, "end")
			})
			s.Handler = func(routes *http.ServeMux) http.Handler {
				limited := http.TimeoutHandler(routes, time.Second, "")
				return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
					if req.Header.Get("Berth-Route") == "" {
						limited.ServeHTTP(w, req)
					} else {
						routes.ServeHTTP(ownersMiddleware{w}, req)
					}
				})
			}
		})
		resp := must(f.users.Get("http://w2:80/files/1"))
		defer resp.Body.Close()
		if body, err := io.ReadAll(resp.Body); string(body) != "start, end" || err != nil {
			t.Errorf("got %q and %v, want the whole body", body, err)
		}
	})
}
