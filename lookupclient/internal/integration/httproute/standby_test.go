package httproute_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
)

func TestStandby(t *testing.T) {
	s := newService(t, lookupclient.Kind{}, echo)
	mux := http.NewServeMux()
	mux.Handle("/carts/{key...}", s.router.Standby(httproute.PathValue("cart", "key")))
	standby := httptest.NewServer(mux)
	defer standby.Close()

	if got := postTo(t, standby, "/carts/42", nil); got.body != "42:" {
		t.Errorf("a client's request: got %+v, want the owner's response", got)
	}
	got := postTo(t, standby, "/carts/42", http.Header{"Berth-Route": {"cart/42;epoch=1;attempt=abc"}})
	if got.status != http.StatusMisdirectedRequest || got.header.Get("Berth-Not-Handled") != "abc" {
		t.Errorf("a routed request: got %+v, want status 421, not handled", got)
	}
	got, err := post(t.Context(), s.misdirect(standby.Listener.Addr().String(), 1), "42", strings.NewReader("x"))
	if err != nil || got.body != "42:x" || s.handled.Load() != 2 {
		t.Errorf("a router's request: got %+v and %v after %d calls, want the owner's response after 2", got, err, s.handled.Load())
	}
}
