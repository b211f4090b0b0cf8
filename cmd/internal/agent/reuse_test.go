package agent

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// newPipeProxy returns a proxy that passes the other end of each connection to serve.
func newPipeProxy(t *testing.T, serve func(net.Conn)) *serviceProxy {
	p := newServiceProxy(upstreamAddress{"unix", "service"}, time.Minute, newReporter(slog.New(slog.DiscardHandler)))
	p.transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		t.Cleanup(func() { _ = far.Close() })
		go serve(far)
		return near, nil
	}
	return p
}

func proxyRequest(p *serviceProxy, method, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	p.serve(w, httptest.NewRequest(method, path, nil), nil)
	return w
}

// respondToEach writes the result of respond for each request on conn.
func respondToEach(conn net.Conn, respond func(*http.Request) string) {
	for in := bufio.NewReader(conn); ; {
		req, err := http.ReadRequest(in)
		if err != nil {
			return
		}
		_, _ = io.WriteString(conn, respond(req))
	}
}

// The service sends a body that HTTP forbids, so late that the next request has been sent.
func TestServiceProxy_StrayBodyReachesNoClient(t *testing.T) {
	const stray = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nstray"
	for _, test := range []struct{ method, head string }{
		{"HEAD", "200 OK\r\nContent-Length: 43"},
		{"GET", "204 No Content\r\nContent-Length: 43"},
		{"GET", "304 Not Modified\r\nTransfer-Encoding: chunked"},
		{"DELETE", "204 No Content\r\nContent-Length: 43"},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newPipeProxy(t, func(conn net.Conn) {
				next := okResponse
				respondToEach(conn, func(req *http.Request) string {
					if req.URL.Path == "/" {
						return next
					}
					next = stray
					return "HTTP/1.1 " + test.head + "\r\n\r\n"
				})
			})
			for _, method := range []string{"POST", "GET", "POST"} {
				proxyRequest(p, test.method, "/stray")
				if got := proxyRequest(p, method, "/").Body.String(); got != "ok" {
					t.Errorf("%s after %q: got %q, want ok", method, test, got)
				}
			}
		})
	}
}

func TestServiceProxy_ServiceWithOneConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turn := make(chan struct{}, 1)
		p := newPipeProxy(t, func(conn net.Conn) {
			turn <- struct{}{}
			respondToEach(conn, func(*http.Request) string { return okResponse })
			<-turn
		})
		for _, method := range []string{"GET", "POST", "GET", "POST"} {
			begin := time.Now()
			status := proxyRequest(p, method, "/").Code
			if took := time.Since(begin); status != http.StatusOK || took > upstreamIdleTimeout {
				t.Errorf("%s: got %d after %v, want 200 within %v", method, status, took, upstreamIdleTimeout)
			}
		}
		// A hook or a health check has a connection of its own, which the proxy does not know.
		proxyRequest(p, "GET", "/")
		begin := time.Now()
		turn <- struct{}{}
		if took := time.Since(begin); took > upstreamIdleTimeout {
			t.Errorf("another connection waited for %v, want at most %v", took, upstreamIdleTimeout)
		}
	})
}

func TestServiceProxy_InvalidStatus(t *testing.T) {
	p := newPipeProxy(t, func(conn net.Conn) {
		respondToEach(conn, func(*http.Request) string { return "HTTP/1.1 099 X\r\nContent-Length: 0\r\n\r\n" })
	})
	for _, method := range []string{"GET", "POST"} {
		if got := proxyRequest(p, method, "/").Code; got != http.StatusBadGateway {
			t.Errorf("%s: got %d, want 502", method, got)
		}
	}
}
