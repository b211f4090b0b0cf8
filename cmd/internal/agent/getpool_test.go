package agent

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/textproto"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

const okResponse = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

// scriptedPool is a getPool whose service sends fixed responses, and then okResponse. After a
// response that ends with "EOF", the service closes the connection.
type scriptedPool struct {
	getPool
	dials, open, requests atomic.Int64
}

func newScriptedPool(responses ...string) *scriptedPool {
	p := &scriptedPool{}
	serve := func(conn net.Conn) {
		defer p.open.Add(-1)
		defer func() { _ = conn.Close() }()
		for in, last := bufio.NewReader(conn), false; !last; {
			if _, err := http.ReadRequest(in); err != nil {
				return
			}
			text := okResponse
			if n := int(p.requests.Add(1)); n <= len(responses) {
				text, last = strings.CutSuffix(responses[n-1], "EOF")
			}
			_, _ = io.WriteString(conn, text)
		}
	}
	p.settings = &http.Transport{ResponseHeaderTimeout: time.Second, MaxIdleConnsPerHost: 2}
	p.settings.DialContext = func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		p.dials.Add(1)
		p.open.Add(1)
		go serve(far)
		return near, nil
	}
	return p
}

// get describes the outcome of a request, which it cancels after a minute.
func (p *scriptedPool) get() (outcome string) {
	ctx, cancel := context.WithTimeoutCause(context.Background(), time.Minute, errors.New("canceled"))
	defer cancel()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{Got1xxResponse: func(status int, _ textproto.MIMEHeader) error {
		outcome += fmt.Sprint(status, " ")
		return nil
	}})
	resp, err := p.RoundTrip(httptest.NewRequestWithContext(ctx, "GET", "/", nil))
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return "timeout"
	} else if err != nil {
		return "error"
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 4))
	return outcome + fmt.Sprintf("%d %s%s %v", resp.StatusCode, body, resp.Trailer.Get("T"), err)
}

// Each response arrives on a reused connection, and must not affect the next request.
func TestGetPool(t *testing.T) {
	const status, partial = "HTTP/1.1 200 OK\r\n", "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nab"
	for name, test := range map[string]struct {
		response, want string
		dials          int64
	}{
		"keep-alive":       {okResponse, "200 ok <nil>", 1},
		"no body":          {"HTTP/1.1 204 No Content\r\n\r\n", "204  <nil>", 1},
		"early hints":      {"HTTP/1.1 103 Early Hints\r\n\r\n" + okResponse, "103 200 ok <nil>", 1},
		"trailer":          {status + "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\nT: b\r\n\r\n", "200 ab <nil>", 1},
		"close":            {status + "Connection: close\r\nContent-Length: 0\r\n\r\n", "200  <nil>", 2},
		"no length":        {status + "\r\nabEOF", "200 ab <nil>", 2},
		"surplus response": {okResponse + "HTTP/1.1 204 No Content\r\n\r\n", "200 ok <nil>", 2},
		"unwanted upgrade": {"HTTP/1.1 101 Switching Protocols\r\n\r\n", "101  <nil>", 2},
		"closed silently":  {"EOF", "200 ok <nil>", 2},
		"cut headers":      {status + "EOF", "error", 2},
		"cut body":         {partial + "EOF", "200 ab unexpected EOF", 2},
		"no response":      {"", "timeout", 2},
		"stalled body":     {partial, "200 ab canceled", 2},
		"abandoned body":   {partial + "cd", "200 abcd <nil>", 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newScriptedPool(okResponse, test.response)
				for i, want := range []string{"200 ok <nil>", test.want, "200 ok <nil>"} {
					if got := p.get(); got != want {
						t.Errorf("request %d: got %q, want %q", i, got, want)
					}
					time.Sleep(upstreamIdleTimeout / 3)
				}
				time.Sleep(upstreamIdleTimeout)
				if dials, open := p.dials.Load(), p.open.Load(); dials != test.dials || open != 0 {
					t.Errorf("got %d connections and %d still open, want %d and 0", dials, open, test.dials)
				}
			})
		})
	}
}

func TestGetConn_NoticesLateBytes(t *testing.T) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	near, far := os.NewFile(uintptr(fds[0]), "agent"), os.NewFile(uintptr(fds[1]), "service")
	defer func() { _ = errors.Join(near.Close(), far.Close()) }()
	conn, err := net.FileConn(near)
	if err != nil {
		t.Fatal(err)
	}
	c := newGetConn(nil, &watchedConn{Conn: conn})
	defer c.close()
	before := c.isQuiet()
	_, _ = far.WriteString(okResponse)
	if after := c.isQuiet(); !before || after {
		t.Errorf("got quiet %v before the bytes and %v after them, want true and false", before, after)
	}
}
