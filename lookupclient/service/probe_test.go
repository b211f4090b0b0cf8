package service

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/berth/berth/internal/healthcheck"
)

func TestProbe_ReachesNoHandlerWithoutAHealthCheck(t *testing.T) {
	peer := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the handler got the probe") }))
	defer peer.Close()
	var s Service
	s.router.Store(new(s.newRouter(nil, nil)))
	if got, err := s.probePeer(t.Context(), healthcheck.Peer{Address: peer.Listener.Addr().String()}); !got || err != nil {
		t.Errorf("got %t, %v; want a healthy peer", got, err)
	}
}
