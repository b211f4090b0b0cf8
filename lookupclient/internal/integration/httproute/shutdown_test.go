package httproute_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/placement"
)

func firstCart(*http.Request) placement.Identity { return cart("1") }

// dial sends text on a new connection.
func dial(t *testing.T, server *httptest.Server, text string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
	fmt.Fprint(conn, text)
	return conn
}

// serveStreams serves an event stream, or a WebSocket that echoes bytes.
func serveStreams(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
	if r.Header.Get("Upgrade") != "websocket" {
		sendEvents(w, r, a)
		return
	}
	conn, buffers, _ := w.(http.Hijacker).Hijack()
	defer conn.Close()
	fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	_, _ = io.Copy(conn, struct{ io.Reader }{buffers})
}

// openWebSocket sends a frame together with the handshake, and reads its echo.
func openWebSocket(t *testing.T, server *httptest.Server) io.Reader {
	t.Helper()
	const frame = "\x81\x03hi\n"
	r := bufio.NewReader(dial(t, server, "GET /carts/1 HTTP/1.1\r\nHost: shop\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"+frame))
	if _, err := http.ReadResponse(r, nil); err != nil {
		t.Fatal(err)
	}
	if got, err := r.ReadString('\n'); got != frame {
		t.Fatalf("got %q, %v; want the echo", got, err)
	}
	return r
}

func wantRestartCode(t *testing.T, socket io.Reader) {
	t.Helper()
	if got, err := io.ReadAll(socket); string(got) != "\x88\x02\x03\xf4" {
		t.Errorf("got %q, %v; want one close frame with code 1012", got, err)
	}
}

func TestWebSocket_GetsRestartCode(t *testing.T) {
	t.Parallel()
	s := newService(t, patient, serveStreams)
	_, owner, other := s.place(t, "1")
	direct, forwarded := openWebSocket(t, owner.server), openWebSocket(t, other.server)
	s.remove(t, "1")
	wantRestartCode(t, direct)
	wantRestartCode(t, forwarded)
}

func TestShutdown_EndsRelayedStreamsAfterLinger(t *testing.T) {
	t.Parallel()
	s := newService(t, patient, serveStreams)
	s.place(t, "1")
	member := s.cluster.Join(lookupclient.MemberConfig{Name: "m2", Linger: time.Hour, Kinds: map[string]lookupclient.Kind{"cart": {}}})
	router := &httproute.Router{Client: s.router.Client, Member: member}
	server := httptest.NewServer(router.Handler(firstCart, serveStreams))
	t.Cleanup(server.Close)
	events, socket := openStream(t, server.URL+"/carts/1"), openWebSocket(t, server)
	done := make(chan error, 1)
	go func() { done <- errors.Join(member.Leave(t.Context()), router.Shutdown(t.Context())) }()
	select {
	case err := <-done:
		t.Fatalf("Shutdown returned %v during the linger", err)
	case <-time.After(time.Second):
	}
	member.EndLinger()
	if err := await(t, "Shutdown", done); err != nil {
		t.Error(err)
	}
	wantRestartCode(t, socket)
	_ = awaitEnd(t, events)
	if resp, err := server.Client().Get(server.URL + "/carts/1"); err == nil { // a client reconnects
		defer resp.Body.Close()
		_ = awaitEnd(t, resp.Body)
	}
}

// A program may stop without a call of Router.Shutdown.
func TestLeaveAndServerShutdown_EndRelayedStreams(t *testing.T) {
	t.Parallel()
	s := newService(t, patient, serveStreams)
	s.place(t, "1")
	member := s.cluster.Join(lookupclient.MemberConfig{Name: "m2", Linger: time.Hour, Kinds: map[string]lookupclient.Kind{"cart": {}}})
	router := &httproute.Router{Client: s.router.Client, Member: member}
	server := startServer(t, router.Handler(firstCart, serveStreams), false)
	openStream(t, server.URL+"/carts/1")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- member.Leave(ctx) }()
	select {
	case err := <-done:
		t.Fatalf("Leave returned %v while it relayed a stream", err)
	case <-time.After(500 * time.Millisecond):
	}
	cancel()
	_ = await(t, "Leave", done) // an error if the member had not left yet
	go func() { done <- server.Config.Shutdown(t.Context()) }()
	if err := await(t, "the server's Shutdown", done); err != nil {
		t.Error(err)
	}
}
