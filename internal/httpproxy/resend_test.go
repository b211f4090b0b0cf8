package httpproxy_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/httpproxy"
)

// droppingServer reads each POST, and may close its connection without a response.
type droppingServer struct {
	*httptest.Server
	transport *httpproxy.Transport
	posts     atomic.Int32
}

// newDroppingServer returns a server to which the transport has idle connections. It drops the
// POSTs on those, and with dropAll also on new ones.
func newDroppingServer(t *testing.T, protocol string, dropAll bool) *droppingServer {
	s := &droppingServer{}
	var used sync.Map
	s.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, reused := used.LoadOrStore(r.RemoteAddr, true)
		if r.Method == http.MethodGet {
			_, _ = io.WriteString(w, "a body")
			return
		}
		body, _ := io.ReadAll(r.Body)
		s.posts.Add(1)
		if reused || dropAll {
			panic(http.ErrAbortHandler)
		}
		_, _ = w.Write(body)
	}))
	s.EnableHTTP2 = protocol == "h2"
	if protocol == "http" {
		s.Start()
	} else {
		s.StartTLS()
	}
	t.Cleanup(s.Close)
	base := s.Client().Transport.(*http.Transport)
	base.MaxIdleConnsPerHost, base.ResponseHeaderTimeout = 16, time.Minute
	s.transport = &httpproxy.Transport{Base: base}
	var open []io.ReadCloser
	for range 6 {
		open = append(open, s.occupyConnection(t))
	}
	for _, body := range open {
		finishResponse(body)
	}
	return s
}

func (s *droppingServer) occupyConnection(t *testing.T) io.ReadCloser {
	resp, err := s.Client().Get(s.URL)
	if err != nil {
		t.Fatal(err)
	}
	return resp.Body
}

func finishResponse(body io.ReadCloser) string {
	defer body.Close()
	text, _ := io.ReadAll(body)
	return string(text)
}

func (s *droppingServer) post(ctx context.Context, body string) (string, error) {
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, s.URL, strings.NewReader(body))
	req.Header.Set("Idempotency-Key", "1")
	resp, err := s.transport.RoundTrip(req)
	if err != nil {
		return "", err
	}
	return finishResponse(resp.Body), nil
}

func TestKeyedWrite_IsResentOnce(t *testing.T) {
	for protocol, want := range map[string]int32{"http": 2, "https": 2, "h2": 1} {
		for _, body := range []string{"", "x"} {
			s := newDroppingServer(t, protocol, true)
			if _, err := s.post(t.Context(), body); err == nil || s.posts.Load() != want {
				t.Errorf("%s, body %q: got %v after %d sends, want an error after %d", protocol, body, err, s.posts.Load(), want)
			}
		}
	}
}

func TestKeyedWrite_SkipsBrokenIdleConnections(t *testing.T) {
	for _, protocol := range []string{"http", "https"} {
		for _, size := range []int{0, 1, httpproxy.ShortBodyBytes} {
			s := newDroppingServer(t, protocol, false)
			got, err := s.post(t.Context(), strings.Repeat("x", size))
			if err != nil || len(got) != size || s.posts.Load() != 2 {
				t.Errorf("%s: got %d bytes and %v after %d sends, want %d after 2", protocol, len(got), err, s.posts.Load(), size)
			}
		}
	}
}

// Under load, the resend gets a connection that another request has just used.
func TestKeyedWrite_IsResentOnceUnderLoad(t *testing.T) {
	s := newDroppingServer(t, "http", true)
	otherRequest := &httptrace.ClientTrace{GetConn: func(string) { finishResponse(s.occupyConnection(t)) }}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if _, err := s.post(httptrace.WithClientTrace(ctx, otherRequest), "x"); err == nil || s.posts.Load() != 2 {
		t.Errorf("got %v after %d sends, want an error after 2", err, s.posts.Load())
	}
}
