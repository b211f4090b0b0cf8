package connpool

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// duplexPipe is like a [net.Pipe], but each direction closes separately.
type duplexPipe struct {
	net.Conn
	out net.Conn
}

func (p duplexPipe) Write(b []byte) (int, error) { return p.out.Write(b) }
func (p duplexPipe) CloseWrite() error           { return p.out.Close() }
func (p duplexPipe) Close() error                { _ = p.out.Close(); return p.Conn.Close() }

// newProbedPool returns a pool that calls respond for each request, with its number.
func newProbedPool(respond func(w io.Writer, n int64)) *scriptedPool {
	p := newScriptedPool()
	p.Dial = func(context.Context, string, string) (net.Conn, error) {
		p.dials.Add(1)
		out, requests := net.Pipe()
		in, responses := net.Pipe()
		go func() {
			defer func() { _ = responses.Close() }()
			for r := bufio.NewReader(requests); ; respond(responses, p.requests.Add(1)) {
				if _, err := http.ReadRequest(r); err != nil {
					return
				}
			}
		}()
		return duplexPipe{in, out}, nil
	}
	return p
}

// After some responses, the service sends another one that no header has announced.
func TestProbe_LateBytesReachNoClient(t *testing.T) {
	for name, test := range map[string]struct {
		response, want string
		every          int64
		gap, delay     time.Duration // between requests, and before the late bytes
	}{
		"each 204":               {"HTTP/1.1 204 X\r\n\r\n", "204  <nil>", 1, time.Millisecond, 500 * time.Millisecond},
		"each 304, past a pause": {"HTTP/1.1 304 X\r\n\r\n", "304  <nil>", 1, 15 * time.Millisecond, 100 * time.Millisecond},
		"a rare 304 under load":  {"HTTP/1.1 304 X\r\n\r\n", "304  <nil>", 999, time.Millisecond, 10 * time.Millisecond},
		"a rare 204, very late":  {"HTTP/1.1 204 X\r\nContent-Length: 0\r\n\r\n", "204  <nil>", 30, time.Millisecond, 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				defer time.Sleep(time.Minute)
				p := newProbedPool(func(w io.Writer, n int64) {
					if time.Sleep(test.gap); n%test.every != 0 {
						_, _ = io.WriteString(w, okResponse)
						return
					}
					_, _ = io.WriteString(w, test.response)
					time.Sleep(test.delay)
					go func() { _, _ = io.WriteString(w, "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nbad") }()
					time.Sleep(time.Millisecond)
				})
				for n := int64(1); n <= 4500; n++ {
					want := "200 ok <nil>"
					if n%test.every == 0 {
						want = test.want
					}
					if got := p.get(); got != want {
						t.Fatalf("request %d: got %q, want %q", n, got, want)
					}
				}
			})
		})
	}
}

func TestProbe_CorrectServiceKeepsConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Minute)
		p := newProbedPool(func(w io.Writer, _ int64) {
			time.Sleep(time.Millisecond)
			_, _ = io.WriteString(w, "HTTP/1.1 204 X\r\n\r\n")
		})
		for range 3000 {
			p.get()
		}
		if got, want := p.dials.Load(), int64(4*probesPerSecond); got > want {
			t.Errorf("got %d connections in 3s, want at most %d", got, want)
		}
	})
}
