package httproute_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/placement"
)

// patient has a stop timeout that no test waits for.
var patient = lookupclient.Kind{StopTimeout: time.Hour}

// await returns the next value of c.
func await[T any](t *testing.T, what string, c <-chan T) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(30 * time.Second):
		t.Fatalf("timed out waiting for %s", what)
		panic("unreachable")
	}
}

// awaitEnd reads r until it ends, and returns the error.
func awaitEnd(t *testing.T, r io.Reader) error {
	t.Helper()
	ended := make(chan error, 1)
	go func() {
		_, err := io.Copy(io.Discard, r)
		ended <- err
	}()
	return await(t, "the end of the stream", ended)
}

// remove stops a cart gracefully, and waits for its release.
func (s *service) remove(t *testing.T, key string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := s.router.Client.Remove(ctx, cart(key), 0, nil); err != nil {
		t.Fatal(err)
	}
}

// upgrade accepts an upgrade as WebSocket libraries do, and returns the function that echoes.
func upgrade(w http.ResponseWriter) (loop func()) {
	conn, buffers, err := w.(http.Hijacker).Hijack()
	if err != nil {
		panic(err)
	}
	fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n")
	return func() {
		defer conn.Close()
		_, _ = io.Copy(conn, struct{ io.Reader }{buffers})
	}
}

func sendEvents(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
	w.Header().Set("Content-Type", "text/event-stream")
	fmt.Fprint(w, "hello\n")
	w.(http.Flusher).Flush()
	<-r.Context().Done()
}

// openStream opens a stream, and reads its first line.
func openStream(t *testing.T, url string) io.Reader {
	t.Helper()
	req, _ := http.NewRequest(http.MethodGet, url, nil)
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"echo"}}
	resp, err := httproute.NewTransport(nil).RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = resp.Body.Close() })
	if resp.StatusCode == http.StatusSwitchingProtocols {
		fmt.Fprint(resp.Body.(io.Writer), "hello\n")
	}
	r := bufio.NewReader(resp.Body)
	if line, err := r.ReadString('\n'); line != "hello\n" {
		t.Fatalf("got %d %q, %v; want hello", resp.StatusCode, line, err)
	}
	return r
}

func TestStream_EndsWithActivation(t *testing.T) {
	t.Parallel()
	for name, serve := range map[string]httproute.HandlerFunc{
		"events":    sendEvents,
		"upgrade":   func(w http.ResponseWriter, _ *http.Request, _ *lookupclient.Activation) { upgrade(w)() },
		"passed on": func(w http.ResponseWriter, _ *http.Request, _ *lookupclient.Activation) { go upgrade(w)() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newService(t, patient, serve)
			for _, stop := range []func(owner member){
				func(member) { s.remove(t, "1") },
				func(owner member) { go owner.router.Member.Close() },
			} {
				_, owner, other := s.place(t, "1")
				direct, forwarded := openStream(t, owner.server.URL+"/carts/1"), openStream(t, other.server.URL+"/carts/1")
				stop(owner)
				_, _ = awaitEnd(t, direct), awaitEnd(t, forwarded)
			}
		})
	}
}

func TestSubscriber_TakesNoTurn(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{Serial: true, StopTimeout: time.Hour}, echo)
	for _, m := range s.members {
		m.mux.Handle("/events/{key}", m.router.SubscriberHandler(httproute.PathValue("cart", "key"), sendEvents))
	}
	_, _, other := s.place(t, "1")
	events := openStream(t, other.server.URL+"/events/1")
	if resp, err := post(t.Context(), s.router, "1", nil); resp.body != "1:" {
		t.Errorf("got %+v, %v; want the echo", resp, err)
	}
	s.remove(t, "1")
	_ = awaitEnd(t, events)
}

// An upload outlasts the grace of streams, but not the lease.
func TestUpload_DuringStop(t *testing.T) {
	t.Parallel()
	started, failed := make(chan struct{}, 1), make(chan error, 1)
	s := newService(t, patient, func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
		a.Stop()
		started <- struct{}{}
		_, err := io.Copy(io.Discard, r.Body)
		failed <- err
	})
	for _, revoke := range []bool{false, true} {
		key := fmt.Sprint(revoke)
		_, owner, _ := s.place(t, key)
		body, w := io.Pipe()
		go func() { _, _ = post(t.Context(), s.router, key, body) }()
		fmt.Fprint(w, "x")
		await(t, "the handler", started)
		if revoke {
			go owner.router.Member.Close()
		} else {
			time.Sleep(time.Second)
			_ = w.Close()
		}
		if err := await(t, "the end of the upload", failed); (err != nil) != revoke {
			t.Errorf("revoked %t: the read returned %v", revoke, err)
		}
		_ = w.Close()
	}
}

// The handlers run outside the member, so nothing at the owner ends them.
func TestFrozenOwner(t *testing.T) {
	t.Parallel()
	s := newService(t, patient, echo)
	_, owner, other := s.place(t, "1")
	thaw, waiting := make(chan struct{}), make(chan struct{}, 10)
	defer close(thaw)
	owner.mux.HandleFunc("/frozen/{how}", func(w http.ResponseWriter, r *http.Request) {
		switch r.PathValue("how") {
		case "upgrade":
			go upgrade(w)()
		case "socket":
			serveStreams(w, r, nil)
			return
		case "body":
			w.(http.Flusher).Flush()
		}
		waiting <- struct{}{}
		<-thaw
	})
	other.mux.Handle("/frozen/", other.router.Forward(func(*http.Request) placement.Identity { return cart("1") }))
	tunnel := openStream(t, other.server.URL+"/frozen/upgrade")
	gateway := s.router.Forward(firstCart)
	socket := openWebSocket(t, startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.URL.Path = "/frozen/socket"
		gateway.ServeHTTP(w, r)
	}), false))
	wrapped := &httproute.Router{Client: s.cluster.Client(), Transport: transportFunc(httproute.NewTransport(nil).RoundTrip)}
	errs := make(chan error, 4)
	for _, router := range []*httproute.Router{s.router, wrapped} { // with and without a cache
		for _, path := range []string{"/frozen/headers", "/frozen/body"} {
			go func() {
				req, _ := http.NewRequest(http.MethodPost, path, strings.NewReader("x"))
				_, err := read(router.Do(cart("1"), req))
				errs <- err
			}()
		}
	}
	for range 1 + cap(errs) {
		await(t, "a handler", waiting)
	}
	time.Sleep(2 * time.Second)
	if len(errs) > 0 {
		t.Fatalf("a call left an owner that is alive: %v", <-errs)
	}
	s.remove(t, "1")
	for range cap(errs) {
		if err := await(t, "a call", errs); !errors.Is(err, lookupclient.ErrOutcomeUnknown) {
			t.Errorf("got %v, want ErrOutcomeUnknown", err)
		}
	}
	_ = awaitEnd(t, tunnel)
	wantRestartCode(t, socket)
}

func TestCallbackDuringStop(t *testing.T) {
	t.Parallel()
	routers := make(chan *httproute.Router, 1)
	s := newService(t, patient, func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
		select {
		case router := <-routers:
			a.Stop()
			resp, err := post(r.Context(), router, "1", nil)
			fmt.Fprint(w, resp.body, err)
		default:
			fmt.Fprint(w, "inner")
		}
	})
	routers <- s.router
	if resp, err := post(t.Context(), s.router, "1", nil); resp.body != "inner<nil>" {
		t.Errorf("got %q, %v; want the inner response", resp.body, err)
	}
}

// An event stream that responds to a POST is no subscription, and outlasts the grace of streams.
func TestStreamedResult_DuringStop(t *testing.T) {
	t.Parallel()
	s := newService(t, patient, func(w http.ResponseWriter, _ *http.Request, a *lookupclient.Activation) {
		w.Header().Set("Content-Type", "text/event-stream")
		w.(http.Flusher).Flush()
		a.Stop()
		time.Sleep(time.Second)
		fmt.Fprint(w, "done")
	})
	if resp, err := post(t.Context(), s.router, "1", nil); resp.body != "done" {
		t.Errorf("got %q, %v; want the whole result", resp.body, err)
	}
}
