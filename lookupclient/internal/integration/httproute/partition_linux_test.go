package httproute_test

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/blackhole"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/lookuptest"
)

// The owner keeps its lease, but its port drops every packet. Package deadconn has the short form of this test.
func TestPartition_EndsARequest(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	cluster := lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute})
	server := httptest.NewUnstartedServer(nil)
	accepted := make(chan net.Conn, 1)
	server.Config.ConnState = func(conn net.Conn, state http.ConnState) {
		if state == http.StateNew {
			_ = conn.(*net.TCPConn).SetKeepAlive(false) // the filter does not stop what the owner sends
			accepted <- conn
		}
	}
	router := &httproute.Router{Client: cluster.Client(), Member: cluster.Join(lookupclient.MemberConfig{
		Name: "m", Address: server.Listener.Addr().String(), Kinds: map[string]lookupclient.Kind{"cart": {}},
	})}
	server.Config.Handler = router.Handler(firstCart, echo)
	server.Start()
	defer server.Close()
	if _, err := post(t.Context(), router, "1", nil); err != nil {
		t.Fatal(err)
	}

	blackhole.Begin(t, (<-accepted).(*net.TCPConn))
	begin := time.Now()
	_, err := post(t.Context(), router, "1", nil)
	took := time.Since(begin)
	t.Logf("after %v: %v", took, err)
	if !errors.Is(err, httproute.ErrOutcomeUnknown) || took > 30*time.Second {
		t.Errorf("got %v after %v, want ErrOutcomeUnknown within 30s", err, took)
	}
}
