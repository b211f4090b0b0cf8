package httproute_test

import (
	"errors"
	"net/http"
	"testing"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
)

func TestKeyedWrite_IsNotResent(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, func(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
		if r.Method == http.MethodPost {
			panic(http.ErrAbortHandler)
		}
		echo(w, r, a)
	})
	for name, transport := range map[string]http.RoundTripper{
		"plain":   httproute.NewTransport(nil),
		"wrapped": transportFunc(httproute.NewTransport(nil).RoundTrip),
	} {
		router := &httproute.Router{Client: s.router.Client, Transport: transport}
		var unread []*http.Response // each has its own connection
		for range 5 {
			req, _ := http.NewRequest(http.MethodGet, "/carts/1", nil)
			resp, err := router.Do(cart("1"), req)
			if err != nil {
				t.Fatal(err)
			}
			unread = append(unread, resp)
		}
		for _, resp := range unread {
			_, _ = read(resp, nil)
		}
		s.handled.Store(0)
		req, _ := http.NewRequest(http.MethodPost, "/carts/1", nil)
		req.Header.Set("X-Idempotency-Key", "1")
		_, err := read(router.Do(cart("1"), req))
		if !errors.Is(err, httproute.ErrOutcomeUnknown) || s.handled.Load() != 1 {
			t.Errorf("%s: got %v after %d handlers, want ErrOutcomeUnknown after 1", name, err, s.handled.Load())
		}
	}
}

func TestKeyedWrite_PanicGivesNoSuccess(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, func(w http.ResponseWriter, _ *http.Request, _ *lookupclient.Activation) {
		w.WriteHeader(http.StatusCreated)
		panic("a bug")
	})
	_, _, other := s.place(t, "1")
	got := postTo(t, other.server, "/carts/1", http.Header{"Idempotency-Key": {"1"}})
	if got.status != http.StatusBadGateway || s.handled.Load() != 1 {
		t.Errorf("got status %d after %d handlers, want 502 after 1", got.status, s.handled.Load())
	}
}
