package agent

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/cmd/internal/agent/service"
)

// newTestProxy returns a proxy without a process, whose pool has no Dial yet.
func newTestProxy(timeout time.Duration, report *reporter) *serviceProxy {
	return &serviceProxy{Service: &service.Service{Pool: newPool(timeout, report), Requests: &service.Requests{}}, host: "localhost", report: report, notify: func() {}}
}

func acceptResponse(*http.Response) error { return nil }

// slowReader waits before each read.
type slowReader struct {
	io.Reader
	delay time.Duration
}

func (r slowReader) Read(p []byte) (int, error) {
	time.Sleep(r.delay)
	return r.Reader.Read(p)
}

// pipeListener accepts one connection.
type pipeListener struct {
	net.Listener
	conn net.Conn
}

func (l *pipeListener) Close() error { return nil }

func (l *pipeListener) Accept() (conn net.Conn, err error) {
	conn, l.conn = l.conn, nil
	if conn == nil {
		err = net.ErrClosed
	}
	return conn, err
}

// The response timeout limits each wait for the service during an upload, but not the whole upload.
func TestServiceProxy_UploadTimeout(t *testing.T) {
	const timeout = 30 * time.Second
	for name, test := range map[string]struct {
		clientDelay time.Duration
		service     http.HandlerFunc
		status      int
		body        string
	}{
		"the service does not read": {0, func(http.ResponseWriter, *http.Request) { time.Sleep(time.Hour) }, 504, "berth agent"},
		"slow client": {2 * timeout, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			_, _ = io.WriteString(w, "done")
		}, 200, "done"},
		"slow service": {0, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, slowReader{r.Body, timeout / 20})
			_, _ = io.WriteString(w, "done")
		}, 200, "done"},
		"the service responds first": {0, func(w http.ResponseWriter, r *http.Request) {
			_ = http.NewResponseController(w).EnableFullDuplex()
			_ = http.NewResponseController(w).Flush()
			time.Sleep(2 * timeout)
			_, _ = io.Copy(io.Discard, r.Body)
			time.Sleep(2 * timeout)
			_, _ = io.WriteString(w, "done")
		}, 200, "done"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				near, far := net.Pipe()
				_ = http.Serve(&pipeListener{conn: far}, test.service) // the connection outlives it
				p := newTestProxy(timeout, newReporter(slog.New(slog.DiscardHandler)))
				p.Pool.Dial = func(context.Context, string, string) (net.Conn, error) { return near, nil }
				w, body := httptest.NewRecorder(), strings.NewReader(strings.Repeat("x", 256<<10))
				p.serve(w, httptest.NewRequestWithContext(t.Context(), "POST", "/", slowReader{body, test.clientDelay}), nil, acceptResponse)
				if w.Code != test.status || !strings.HasPrefix(w.Body.String(), test.body) {
					t.Errorf("got %d %q, want %d %q", w.Code, w.Body, test.status, test.body)
				}
				_ = near.Close()
				time.Sleep(2 * time.Hour) // for the service's handler
			})
		})
	}
}

// The service begins its response before it reads the request.
func TestServiceProxy_UploadArrivesWhole(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).EnableFullDuplex()
		_ = http.NewResponseController(w).Flush()
		n, err := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, n, err)
	}))
	defer server.Close()
	p := newTestProxy(time.Minute, newReporter(slog.New(slog.DiscardHandler)))
	p.Pool.Dial = service.NewHost(nil, service.Address{Network: "tcp", Address: server.Listener.Addr().String()}, 0).DialService
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { p.serve(w, r, nil, acceptResponse) }))
	defer agent.Close()
	for size, declared := range map[int]int64{1 << 20: -1, 128 << 10: 128 << 10} {
		body := slowReader{strings.NewReader(strings.Repeat("x", size)), 5 * time.Millisecond}
		req, _ := http.NewRequest(http.MethodPost, agent.URL, body)
		req.ContentLength = declared
		resp, err := agent.Client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if want := fmt.Sprint(size, nil); string(got) != want {
			t.Errorf("Content-Length %d: got %q, %v; want %q", declared, got, err, want)
		}
	}
}
