package httproute_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
)

// The owner receives a GET and drops the connection, so net/http resends it.
func TestResent_IsUnknown(t *testing.T) {
	t.Parallel()
	var drop atomic.Bool
	s := newService(t, lookupclient.Kind{}, func(_ http.ResponseWriter, _ *http.Request, a *lookupclient.Activation) {
		if drop.Swap(false) {
			a.Stop()
			panic(http.ErrAbortHandler)
		}
	})
	for _, second := range []string{"refused", "rejected"} {
		var dials atomic.Int32
		transport := &http.Transport{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			if dials.Add(1) == 2 && second == "refused" {
				return nil, &net.OpError{Op: "dial", Err: errors.New("refused")}
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		}}
		router := &httproute.Router{Client: s.router.Client, Transport: transport}
		if _, err := post(t.Context(), router, second, nil); err != nil { // leaves a connection to reuse
			t.Fatal(err)
		}
		drop.Store(true)
		s.handled.Store(0)
		req, _ := http.NewRequest(http.MethodGet, "/carts/"+second, nil)
		_, err := read(router.Do(cart(second), req))
		if !errors.Is(err, httproute.ErrOutcomeUnknown) || errors.Is(err, httproute.ErrNotHandled) || s.handled.Load() != 1 {
			t.Errorf("%s: got %v after %d handlers, want ErrOutcomeUnknown after 1", second, err, s.handled.Load())
		}
	}
}

// The first handshake fails, in a transport that wraps its errors.
func TestUnsent_IsRetried(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, echo)
	base, first := httproute.NewTransport(nil), true
	router := &httproute.Router{Client: s.router.Client, Transport: transportFunc(func(r *http.Request) (*http.Response, error) {
		if first {
			first, r.URL.Scheme = false, "https"
		}
		resp, err := base.RoundTrip(r)
		if err != nil {
			err = fmt.Errorf("wrapped: %w", err)
		}
		return resp, err
	})}
	if resp, err := post(t.Context(), router, "1", nil); resp.body != "1:" {
		t.Errorf("got %+v, %v; want the echo", resp, err)
	}
}

// An unmarked response is the owner's only while its member runs. A marked one needs no check.
func TestUnmarkedResponse(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, echo)
	_, owner, _ := s.place(t, "1")
	owner.mux.HandleFunc("/plain", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "unmarked") })
	get := func() (response, error) { // on a new connection
		req, _ := http.NewRequest(http.MethodGet, "/plain", nil)
		return read((&httproute.Router{Client: s.router.Client, Transport: httproute.NewTransport(nil)}).Do(cart("1"), req))
	}
	if resp, err := get(); resp.body != "unmarked" {
		t.Errorf("running member: got %+v, %v; want its response", resp, err)
	}
	if resp, err := post(t.Context(), s.router, "1", nil); err != nil || resp.header.Get("Berth-Accepted") != "" {
		t.Errorf("got %+v, %v; want a response without the mark", resp, err)
	}
	p, _, _ := s.place(t, "1")
	for parameter, want := range map[string]string{"": "", ";mark": "1"} {
		header := http.Header{"Berth-Route": {fmt.Sprintf("cart/1;epoch=%d%s", p.Epoch, parameter)}}
		if got := postTo(t, owner.server, "/carts/1", header).header.Get("Berth-Accepted"); got != want {
			t.Errorf("parameter %q: got the mark %q, want %q", parameter, got, want)
		}
	}
	owner.router.Member.Close()
	resp, err := get()
	for i := 0; err == nil && i < 100; i++ { // until the leader has noticed the closed stream
		time.Sleep(50 * time.Millisecond)
		resp, err = get()
	}
	if !errors.Is(err, httproute.ErrOutcomeUnknown) {
		t.Errorf("dead member: got %+v, %v; want ErrOutcomeUnknown", resp, err)
	}
}
