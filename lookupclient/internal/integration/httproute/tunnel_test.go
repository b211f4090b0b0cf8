package httproute_test

import (
	"net/http"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/berth/berth/internal/httpproxy"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
)

// As in the agent, the owner relays a WebSocket to a service, and no hop waits for its tunnel.
func TestTunnel_OutlivesItsRequest(t *testing.T) {
	t.Parallel()
	app := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { serveStreams(w, r, nil) }), false)
	proxy := &httpproxy.Proxy{
		Transport: app.Client().Transport,
		Rewrite:   func(out *http.Request) { out.URL.Scheme, out.URL.Host = "http", app.Listener.Addr().String() },
		Fail:      func(_ http.ResponseWriter, _ *http.Request, err error) { t.Error(err) },
	}
	requests := make(chan weak.Pointer[http.Request], 100)
	detach := func(next http.Handler) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			next.ServeHTTP(w, r.WithContext(httpproxy.WithTunnel(r.Context(), &httpproxy.Tunnel{})))
			requests <- weak.Make(r)
		}
	}
	const idleTimeout = time.Second
	s := newService(t, lookupclient.Kind{IdleTimeout: idleTimeout, StopTimeout: time.Hour}, echo)
	activations := make(chan *lookupclient.Activation, 2)
	for _, m := range s.members {
		m.mux.Handle("/carts/1", detach(m.router.Handler(firstCart, func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
			activations <- a
			proxy.ServeHTTP(w, r)
		})))
	}
	gateway := &httproute.Router{Client: s.router.Client}
	relayed := openWebSocket(t, startServer(t, detach(gateway.Forward(firstCart)), false))
	for range 2 {
		request := await(t, "the end of a request", requests)
		for begin := time.Now(); request.Value() != nil; runtime.GC() {
			if time.Since(begin) > 30*time.Second {
				t.Fatal("the socket retains its request")
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
	select {
	case <-(<-activations).Stopping():
		t.Fatal("the activation became idle with an open socket")
	case <-time.After(idleTimeout * 3 / 2):
	}

	other := openWebSocket(t, s.members[0].server)
	if err := gateway.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
	wantRestartCode(t, relayed)
	s.remove(t, "1")
	wantRestartCode(t, other)
}
