package service

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
)

func TestMaxInFlight_Default(t *testing.T) {
	client, err := lookupclient.Open(lookupclient.Config{Servers: []string{"127.0.0.1:1"}, Dial: refuseDial})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	s := &Service{}
	s.router.Store(&httproute.Router{Client: client})

	// Each request is still in flight when it makes the next one.
	const wantAdmitted = 10_000
	admitted := 0
	var limited http.Handler
	limited = s.limitInFlight(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if admitted++; admitted <= wantAdmitted {
			limited.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
		}
	}))
	w := httptest.NewRecorder()
	limited.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	if admitted != wantAdmitted || w.Code != http.StatusServiceUnavailable {
		t.Errorf("got %d requests and then status %d, want %d and 503", admitted, w.Code, wantAdmitted)
	}
}

func refuseDial(context.Context, string) (net.Conn, error) { return nil, errors.ErrUnsupported }
