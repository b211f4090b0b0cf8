package httpproxy_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/httpproxy"
)

// droppingServer reads each POST, and closes its connection without a response.
type droppingServer struct {
	*httptest.Server
	transport *httpproxy.Transport
	posts     atomic.Int32
}

// newDroppingServer returns a server to which the transport has idle connections.
func newDroppingServer(t *testing.T, protocol string) *droppingServer {
	s := &droppingServer{}
	s.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			_, _ = io.WriteString(w, "a body")
			return
		}
		_, _ = io.Copy(io.Discard, r.Body)
		if r.Header.Get("Idempotency-Key") == "1" {
			s.posts.Add(1)
		}
		panic(http.ErrAbortHandler)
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

func TestKeyedWrite_IsNotResent(t *testing.T) {
	for _, protocol := range []string{"http", "https", "h2"} {
		for _, body := range []string{"", "x"} {
			s := newDroppingServer(t, protocol)
			if _, err := s.post(t.Context(), body); err == nil || s.posts.Load() != 1 {
				t.Errorf("%s, body %q: got %v after %d sends with the key, want an error after 1", protocol, body, err, s.posts.Load())
			}
		}
	}
}
