package service_test

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/service"
	"github.com/berth/berth/lookupclient/service/servicetest"
)

// newLimitedShop returns a service that admits one request. passed counts the calls of its middleware.
func newLimitedShop(name string, passed *atomic.Int64) *service.Service {
	hold := func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
		w.Header().Set("Content-Type", r.URL.RawQuery)
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}
	s := &service.Service{MaxInFlight: 1}
	s.Host("cart", lookupclient.Kind{})
	s.Handle("/hold/{key}", "cart", hold)
	s.Handle("/owner/{key}", "cart", func(w http.ResponseWriter, _ *http.Request, _ *lookupclient.Activation) {
		fmt.Fprint(w, name)
	})
	s.Handler = func(routes *http.ServeMux) http.Handler {
		routes.Handle("/subscribe/{key}", s.Router().SubscriberHandler(httproute.PathValue("cart", "key"), hold))
		routes.HandleFunc("/healthz", func(http.ResponseWriter, *http.Request) {})
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			passed.Add(1)
			routes.ServeHTTP(w, r)
		})
	}
	return s
}

func TestMaxInFlight(t *testing.T) {
	cluster, transport := newCluster(t), &http.Transport{DisableKeepAlives: true}
	open := func(url string, wantStatus int) *http.Response {
		t.Helper()
		resp, err := (&http.Client{Transport: transport}).Get(url)
		if err != nil || resp.StatusCode != wantStatus {
			t.Fatalf("%s: got %+v, %v; want status %d", url, resp, err, wantStatus)
		}
		t.Cleanup(func() { _ = resp.Body.Close() })
		return resp
	}
	var passed atomic.Int64
	owner := servicetest.Start(t, cluster, "a", newLimitedShop("a", &passed))
	want(t, get(transport, owner.URL+"/owner/1"), "200 a")
	other := servicetest.Start(t, cluster, "b", newLimitedShop("b", new(atomic.Int64)))

	// Streams give their place back, on the owner and where they are forwarded.
	for _, p := range []*servicetest.Process{owner, other} {
		open(p.URL+"/subscribe/1?text/plain", http.StatusOK)
		open(p.URL+"/hold/1?text/event-stream", http.StatusOK)
	}
	held := open(owner.URL+"/hold/1?text/plain", http.StatusOK)

	before := passed.Load()
	rejected := open(owner.URL+"/owner/1", http.StatusServiceUnavailable)
	want(t, rejected.Header.Get("Retry-After"), "1")
	want(t, get(transport, owner.URL+"/owner/1", "Berth-Route", "forged"), "503")
	want(t, get(transport, owner.URL+"/owner/1", "Upgrade", "h2c"), "503")
	if got := passed.Load() - before; got != 0 {
		t.Errorf("got %d rejected requests in the middleware, want none", got)
	}

	want(t, get(transport, other.URL+"/owner/1"), "200 a")
	want(t, get(transport, owner.URL+"/owner/1", "Upgrade", "websocket"), "200 a")
	want(t, get(transport, owner.URL+"/healthz"), "200")
	want(t, get(transport, owner.AdminURL+"/readyz"), "200")

	_ = held.Body.Close()
	proctest.Await(t, "a free place", func() bool { return get(transport, owner.URL+"/owner/1") == "200 a" })
}
