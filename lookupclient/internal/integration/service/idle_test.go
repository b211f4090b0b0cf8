package service_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/httpproxy"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/service"
)

// The rule: a forwarder closes an idle connection before its peer does, whether or not it was ever used.

func TestIdle_ForwarderClosesUnusedConnection(t *testing.T) {
	trust := trustOf(t, issuer(t)("shop", mtls.Profile{Role: role.Member}))
	for name, x := range map[string]struct {
		dial httpproxy.DialFunc
		wrap func(net.Listener) net.Listener
	}{
		"plain": {httproute.NewTransport(nil).DialContext, func(l net.Listener) net.Listener { return l }},
		"TLS":   {trust.Transport().DialTLSContext, trust.Listener},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			listener := x.wrap(must(net.Listen("tcp", "127.0.0.1:0")))
			defer listener.Close()
			dialed := make(chan net.Conn, 1)
			go func() { dialed <- must(x.dial(t.Context(), "tcp", listener.Addr().String())) }()

			peer := must(listener.Accept())
			defer peer.Close()
			_ = peer.SetReadDeadline(time.Now().Add(30 * time.Second))
			if _, err := peer.Read(make([]byte, 1)); err != io.EOF {
				t.Errorf("the peer got %v, want the end of the connection", err)
			}
			_ = (<-dialed).Close()
		})
	}
}

func TestIdle_PeerPortOutlastsForwarder(t *testing.T) {
	const roundTrip = 500 * time.Millisecond
	idleMax := httproute.NewTransport(nil).IdleConnTimeout
	for name, x := range map[string]struct {
		server *http.Server
		idle   time.Duration
	}{
		"default":           {nil, idleMax},
		"IdleTimeout":       {&http.Server{IdleTimeout: time.Second}, idleMax},
		"ReadTimeout":       {&http.Server{ReadTimeout: time.Second}, idleMax},
		"ReadHeaderTimeout": {&http.Server{ReadHeaderTimeout: time.Second}, idleMax},
		"long IdleTimeout":  {&http.Server{IdleTimeout: time.Hour}, 10 * time.Minute},
		"no timeout":        {&http.Server{}, 10 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t, false)
				f.configure = func(s *service.Service) {
					s.Server = x.server
					s.Handler = func(*http.ServeMux) http.Handler { return http.HandlerFunc(echoBody) }
				}
				f.start("owner")
				conn := must(f.network.Host("forwarder").Dial(t.Context(), "owner:81"))
				defer conn.Close()

				responses := bufio.NewReader(conn)
				for _, pause := range []time.Duration{httpproxy.UnusedMax, x.idle} {
					time.Sleep(pause + roundTrip)
					fmt.Fprint(conn, "POST /notes/1 HTTP/1.1\r\nHost: owner\r\nBerth-Route: note/1;epoch=1\r\nContent-Length: 3\r\n\r\n")
					time.Sleep(time.Millisecond) // so that the body needs a read of its own
					fmt.Fprint(conn, "tea")
					resp, err := http.ReadResponse(responses, nil)
					if err != nil {
						t.Fatalf("after %v: %v", pause, err)
					}
					if body, err := io.ReadAll(resp.Body); string(body) != "tea" {
						t.Fatalf("after %v: got %q and %v, want the request's body", pause, body, err)
					}
				}
			})
		})
	}
}

func echoBody(w http.ResponseWriter, req *http.Request) {
	body, _ := io.ReadAll(req.Body)
	_, _ = w.Write(body)
}
