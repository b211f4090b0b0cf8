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

// newRespondingPool returns a pool that calls respond for each request, with its number.
func newRespondingPool(respond func(w io.Writer, n int64)) *scriptedPool {
	p := newScriptedPool()
	p.Dial = func(context.Context, string, string) (net.Conn, error) {
		p.dials.Add(1)
		near, far := net.Pipe()
		go func() {
			for r := bufio.NewReader(far); ; respond(far, p.requests.Add(1)) {
				if _, err := http.ReadRequest(r); err != nil {
					return
				}
			}
		}()
		return near, nil
	}
	return p
}

// A body that no header has announced must arrive before the connection's next check.
func TestRest_LeavesTimeForLateBody(t *testing.T) {
	for name, test := range map[string]struct {
		status string
		every  int64
		gap    time.Duration // between requests
	}{
		"each 204":              {"204", 1, 8 * time.Millisecond},
		"a rare 304 under load": {"304", 30, time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			emptyAt := map[io.Writer]time.Time{}
			p := newRespondingPool(func(w io.Writer, n int64) {
				if got := time.Since(emptyAt[w]); got < 100*time.Millisecond {
					t.Errorf("%s: request %d came after %v, want at least 100ms", name, n, got)
				}
				response := okResponse
				if n%test.every == 0 {
					response, emptyAt[w] = "HTTP/1.1 "+test.status+" X\r\n\r\n", time.Now()
				}
				_, _ = io.WriteString(w, response)
			})
			defer p.CloseIdleConnections()
			for range 1000 {
				p.get()
				time.Sleep(test.gap)
			}
		})
	}
}

func TestRest_CorrectServiceKeepsConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newRespondingPool(func(w io.Writer, _ int64) {
			time.Sleep(time.Millisecond)
			_, _ = io.WriteString(w, "HTTP/1.1 204 X\r\n\r\n")
		})
		defer p.CloseIdleConnections()
		for range 3000 {
			p.get()
		}
		if got := p.dials.Load(); got > 120 {
			t.Errorf("got %d connections for 3000 requests, want at most 120", got)
		}
	})
}

// The pool finds such a close only at its next check, which may be much later.
func TestPool_NoticesCloseAfterEachResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newScriptedPool(okResponse + requestTimeout + "EOF")
		defer p.CloseIdleConnections()
		p.get()
		time.Sleep(2 * idleTimeout)
		p.get()
		p.get()
		if got := p.dials.Load(); got != 3 {
			t.Errorf("got %d connections for 3 requests, want 3", got)
		}
	})
}
