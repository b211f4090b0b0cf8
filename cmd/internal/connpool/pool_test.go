package connpool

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
	"testing/iotest"
	"testing/synctest"
	"time"
)

const (
	okResponse     = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
	requestTimeout = "HTTP/1.1 408 Request Timeout\r\nConnection: close\r\n\r\n"
)

// scriptedPool is a Pool whose service sends fixed responses, and then okResponse. After a
// response that ends with "EOF", the service closes the connection.
type scriptedPool struct {
	Pool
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
	p.Timeout, p.OnStrayBytes = time.Second, func(error) {}
	p.Unread, p.IsUnaccepted = Unread, func(net.Conn) bool { return false }
	p.Dial = func(context.Context, string, string) (net.Conn, error) {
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
func TestPool(t *testing.T) {
	const status, partial = "HTTP/1.1 200 OK\r\n", "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nab"
	for name, test := range map[string]struct {
		response, want string
		dials          int64
	}{
		"keep-alive":       {okResponse, "200 ok <nil>", 1},
		"no body":          {"HTTP/1.1 204 No Content\r\n\r\n", "204  <nil>", 2},
		"empty body":       {status + "Content-Length: 0\r\n\r\n", "200  <nil>", 1},
		"server error":     {"HTTP/1.1 500 X\r\nContent-Length: 0\r\n\r\n", "500  <nil>", 2},
		"early hints":      {"HTTP/1.1 103 Early Hints\r\n\r\n" + okResponse, "103 200 ok <nil>", 1},
		"trailer":          {status + "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\nT: b\r\n\r\n", "200 ab <nil>", 1},
		"close":            {status + "Connection: close\r\nContent-Length: 0\r\n\r\n", "200  <nil>", 2},
		"no length":        {status + "\r\nabEOF", "200 ab <nil>", 2},
		"surplus response": {okResponse + "HTTP/1.1 204 No Content\r\n\r\n", "200 ok <nil>", 2},
		"unwanted upgrade": {"HTTP/1.1 101 Switching Protocols\r\n\r\n", "101  <nil>", 2},
		"closed silently":  {"EOF", "200 ok <nil>", 3},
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
					time.Sleep(shortIdle / 3)
				}
				time.Sleep(idleTimeout)
				if dials, open := p.dials.Load(), p.open.Load(); dials != test.dials || open != 0 {
					t.Errorf("got %d connections and %d still open, want %d and 0", dials, open, test.dials)
				}
			})
		})
	}
}

func TestConn_NoticesLateBytes(t *testing.T) {
	for late, want := range map[string]error{okResponse: errStrayBytes, "H": errStrayBytes, requestTimeout: errClosedIdle} {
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
		c := newConn(nil, conn)
		defer c.close()
		before := c.checkIdle()
		_, _ = far.WriteString(late)
		if after := c.checkIdle(); before != nil || after != want {
			t.Errorf("got %v before %q and %v after it, want nil and %v", before, late, after, want)
		}
	}
}

func TestPool_PauseEndsUnlessBytesWereStray(t *testing.T) {
	for response, test := range map[string]struct {
		reported bool
		dials    int64
	}{
		"EOF":                              {false, 1},
		"HTTP/1.1 100 Continue\r\n\r\nEOF": {false, 1},
		"HTTP/1.1 200 OK\r\nConteEOF":      {false, 1},
		"HTTEOF":                           {false, 1},
		"HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip, chunked\r\n\r\n": {false, 1},
		okResponse + requestTimeout + "EOF":                           {false, 1},
		okResponse + "surplus":                                        {true, 3},
		"surplus" + okResponse:                                        {true, 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, reported := newScriptedPool(okResponse, response), false
			p.OnStrayBytes = func(error) { reported = true }
			p.get()
			p.get()
			for _, want := range []int64{3, test.dials} {
				p.dials.Store(0)
				for range 3 {
					p.get()
				}
				time.Sleep(reusePause)
				if got := p.dials.Load(); got != want || reported != test.reported || p.open.Load() != 0 {
					t.Errorf("after %q: got %d connections, %d open, and a report: %v; want %d, 0 and %v", response, got, p.open.Load(), reported, want, test.reported)
				}
			}
		})
	}
}

// A service that gets Connection: close may cut its response, drop the request's body, or send a
// stream whose failure looks like its end.
func TestPool_ServiceSeesNoPause(t *testing.T) {
	for _, cause := range []error{errClosedIdle, errStrayBytes} {
		synctest.Test(t, func(t *testing.T) {
			open := make(chan time.Duration)
			p := newPipePool(t, func(conn net.Conn, req *http.Request) {
				if req.Close {
					t.Errorf("after %q: got Connection: close", cause)
				}
				_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
				responded := time.Now()
				_, _ = io.Copy(io.Discard, conn)
				open <- time.Since(responded)
			})
			p.OnStrayBytes = func(error) {}
			p.recordCheck(&conn{}, 0, cause)
			if _, err := p.RoundTrip(httptest.NewRequest("GET", "/", nil)); err != nil {
				t.Fatal(err)
			}
			if got := <-open; got != shortIdle {
				t.Errorf("after %q: the connection stayed open for %v, want %v", cause, got, shortIdle)
			}
		})
	}
}

func TestPool_RetriesOnceWithoutReuse(t *testing.T) {
	for _, test := range []struct {
		method    string
		responses []string
		requests  int64
		succeeds  bool
	}{
		{"GET", []string{"EOF"}, 2, true},
		{"GET", []string{"EOF", "EOF"}, 2, false},
		{"GET", []string{"HTTEOF"}, 1, false},
		{"GET", []string{""}, 1, false},
		{"POST", []string{"EOF"}, 1, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newScriptedPool(test.responses...)
			p.DisableReuse()
			resp, err := p.RoundTrip(httptest.NewRequest(test.method, "/", nil))
			if err == nil {
				_ = resp.Body.Close()
			}
			if got := p.requests.Load(); got != test.requests || (err == nil) != test.succeeds {
				t.Errorf("%+v: got %d requests and the error %v", test, got, err)
			}
		})
	}
}

func TestPool_KeepsCheckingDuringPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newScriptedPool(okResponse, "EOF", okResponse, okResponse+"surplus", okResponse+"surplus")
		var got atomic.Int64
		p.OnStrayBytes = func(error) { got.Add(1) }
		p.get()
		for range 4 {
			p.get()
			time.Sleep(time.Second)
		}
		if got.Load() != 1 {
			t.Errorf("got %d reports of stray bytes, want 1", got.Load())
		}
	})
}

// A service may close an idle connection at any time.
func TestPool_LegalCloseCostsOneConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newScriptedPool(okResponse, "EOF")
		defer p.CloseIdleConnections()
		for range 10 {
			if got := p.get(); got != "200 ok <nil>" {
				t.Errorf("got %q, want 200 ok", got)
			}
			time.Sleep(300 * time.Millisecond)
		}
		if got := p.dials.Load(); got != 2 {
			t.Errorf("got %d connections, want 2", got)
		}
	})
}

func TestPool_ReusesAtOrdinaryRates(t *testing.T) {
	for _, head := range []string{"200 OK\r\nContent-Length: 0", "204 X"} {
		synctest.Test(t, func(t *testing.T) {
			p := newRespondingPool(func(w io.Writer, _ int64) { _, _ = io.WriteString(w, "HTTP/1.1 "+head+"\r\n\r\n") })
			defer p.CloseIdleConnections()
			for i := range 100 {
				if i == 30 { // by now, there are enough connections for some to rest
					p.dials.Store(0)
				}
				p.get()
				time.Sleep(50 * time.Millisecond)
			}
			if got := p.dials.Load(); got != 0 {
				t.Errorf("%q: got %d new connections, want none", head, got)
			}
		})
	}
}

// A connection that stayed open for less than idleTimeout does not prove a long keep-alive timeout.
func TestPool_PostGetsOnlyJustUsedConnection(t *testing.T) {
	for idle, wantDials := range map[time.Duration]int64{19 * time.Millisecond: 0, 20 * time.Millisecond: 1, 700 * time.Millisecond: 1} {
		synctest.Test(t, func(t *testing.T) {
			p := newRespondingPool(func(w io.Writer, _ int64) { _, _ = io.WriteString(w, okResponse) })
			defer p.CloseIdleConnections()
			p.get()
			time.Sleep(900 * time.Millisecond)
			p.get()
			time.Sleep(idle)
			resp, err := p.RoundTrip(httptest.NewRequest("POST", "/", nil))
			if err != nil {
				t.Fatal(err)
			}
			_, _ = io.Copy(io.Discard, resp.Body)
			if got := p.dials.Load() - 1; got != wantDials {
				t.Errorf("after %v: got %d new connections, want %d", idle, got, wantDials)
			}
		})
	}
}

func TestPool_Upgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPipePool(t, func(conn net.Conn, _ *http.Request) {
			_, _ = io.WriteString(conn, "HTTP/1.1 101 X\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\nearly")
			time.Sleep(time.Hour)
			_, _ = io.WriteString(conn, " late")
			_ = conn.Close()
		})
		ctx, cancel := context.WithCancel(t.Context())
		resp, err := p.RoundTrip(httptest.NewRequestWithContext(ctx, "GET", "/", nil))
		cancel() // a tunnel outlives its request
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(iotest.OneByteReader(resp.Body)); string(got) != "early late" {
			t.Errorf("got %q, %v; want early late", got, err)
		}
	})
}
