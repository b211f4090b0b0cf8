package service_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"sync/atomic"
	"testing"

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
	callWithClone := func(w http.ResponseWriter, r *http.Request) {
		call := r.Clone(r.Context())
		call.URL.Path, call.RequestURI = "/carts/1/refund", ""
		if resp, err := first.Router().Do(firstCart, call); err == nil {
			defer resp.Body.Close()
			_, _ = io.Copy(w, resp.Body)
		}
	}
	first.Handler = func(routes *http.ServeMux) http.Handler {
		routes.HandleFunc("/webhook", callWithClone)
		return routes
	}
	first.Handle("/returns/{key}", "cart", httproute.Wrap(http.HandlerFunc(callWithClone)))
	first.Handle("/relays/{key}", "cart", func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
		call, _ := http.NewRequestWithContext(r.Context(), "GET", "/carts/1/refund", nil)
		first.Router().Forward(func(*http.Request) placement.Identity { return firstCart }).ServeHTTP(w, call)
	})
	url := servicetest.Start(t, cluster, "first", first).URL
	for _, path := range []string{"/returns/2", "/relays/2", "/webhook"} {
		want(t, get(nil, url+path), "200 first refunds")
	}

	servicetest.Start(t, cluster, "second", second)
	want(t, get(nil, "http://"+second.PeerListen+"/carts/1/refund"), "200 first refunds")
}

func TestMiddleware_ArrivalAndAddress(t *testing.T) {
	const user = "[2001:db8::7%zone;a,b]:1234"
	for userRemoteAddr, wantAddress := range map[bool]string{false: "200 127.", true: "200 " + user} {
		cluster := newCluster(t)
		var arrivals atomic.Int64
		start := func(name string) string {
			s := &service.Service{UserRemoteAddr: userRemoteAddr}
			s.OnArrival = func(next http.Handler) http.Handler {
				return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					arrivals.Add(1)
					r.RemoteAddr = user // as middleware behind a load balancer does
					next.ServeHTTP(w, r)
				})
			}
			s.Host("cart", lookupclient.Kind{})
			s.Handle("/{key}", "cart", func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) { fmt.Fprint(w, r.RemoteAddr) })
			return servicetest.Start(t, cluster, name, s).URL + "/1"
		}
		want(t, get(nil, start("owner")), "200")
		want(t, get(nil, start("other"), "Berth-Route", "cart/1;epoch=1;client=forged"), wantAddress)
		if got := arrivals.Load(); got != 2 {
			t.Errorf("got %d arrivals, want 2", got)
		}
	}
}
