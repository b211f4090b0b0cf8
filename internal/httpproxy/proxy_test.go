package httpproxy

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

// An HTTP/2 server adds Content-Length to a short response, even if the response has trailers.
func TestProxy_TrailerFromHTTP2(t *testing.T) {
	t.Parallel()
	owner := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Trailer", "Checksum")
		_, _ = io.WriteString(w, r.URL.RawQuery)
		w.Header().Set("Checksum", "abc")
	}))
	owner.EnableHTTP2 = true
	owner.StartTLS()
	defer owner.Close()
	forwarder := httptest.NewServer(&Proxy{
		Transport: owner.Client().Transport,
		Rewrite:   func(out *http.Request) { out.URL.Scheme, out.URL.Host = "https", owner.Listener.Addr().String() },
		Fail:      func(_ http.ResponseWriter, _ *http.Request, err error) { t.Error(err) },
	})
	defer forwarder.Close()
	for _, want := range []string{"figs", ""} {
		resp, err := forwarder.Client().Get(forwarder.URL + "?" + want)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if string(body) != want || resp.Trailer.Get("Checksum") != "abc" {
			t.Errorf("got %q with the trailer %v, %v; want %q with a checksum", body, resp.Trailer, err, want)
		}
	}
}

func TestUpload_BlamesClientOnlyForItsOwnErrors(t *testing.T) {
	other := errors.New("other")
	for _, test := range []struct {
		err                    error
		closed, canceled, want bool
	}{
		{err: other, want: true},
		{err: io.ErrUnexpectedEOF, canceled: true, want: true},
		{err: io.EOF},
		{err: os.ErrDeadlineExceeded},
		{err: other, closed: true},
		{err: other, canceled: true},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		u := newUpload(ctx, iotest.ErrReader(test.err))
		if test.closed {
			_ = u.Close()
		}
		if test.canceled {
			cancel()
		}
		_, _ = io.ReadAll(u)
		cancel()
		if got := u.explain(other); errors.Is(got, ErrBadBody) != test.want {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}

type closeRecorder struct {
	io.Reader
	isClosed bool
}

func (c *closeRecorder) Close() error {
	c.isClosed = true
	return nil
}

// A server's Close waits for the rest of the body, so a client that stalls would hold up the proxy.
func TestProxy_LeavesBodyOpen(t *testing.T) {
	var sent io.Reader
	transport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }}
	proxy := &Proxy{
		Transport: transport,
		Rewrite:   func(out *http.Request) { out.URL.Scheme, out.URL.Host, sent = "http", "owner", out.Body },
		Fail:      func(http.ResponseWriter, *http.Request, error) {},
	}
	body := &closeRecorder{Reader: strings.NewReader("figs")}
	proxy.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", body))
	if body.isClosed {
		t.Error("the body is closed")
	}
	if late, err := io.ReadAll(sent); err == nil {
		t.Errorf("a transport's read after the handler: got %q, want an error", late)
	}
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(req *http.Request) (*http.Response, error) { return f(req) }

// net/http closes a body whose client still waits for status 100 when the response begins. A transport
// that reads it later would cut the response on that error.
func TestProxy_UnwantedBodyCutsNoResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		proxy := &Proxy{
			Transport: roundTripFunc(func(req *http.Request) (*http.Response, error) {
				body, owner := io.Pipe()
				time.AfterFunc(time.Second, func() {
					_, err := io.ReadAll(req.Body)
					owner.CloseWithError(err)
				})
				time.AfterFunc(2*time.Second, func() {
					_, _ = io.WriteString(owner, "figs")
					_ = owner.Close()
				})
				return &http.Response{StatusCode: http.StatusOK, ContentLength: -1, Body: body}, nil
			}),
			Rewrite: func(*http.Request) {},
			Fail:    func(_ http.ResponseWriter, _ *http.Request, err error) { t.Error(err) },
		}
		w := httptest.NewRecorder()
		proxy.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/", iotest.ErrReader(http.ErrBodyReadAfterClose)))
		if got := w.Body.String(); got != "figs" {
			t.Errorf("got %q, want figs", got)
		}
	})
}

// Middleware that recovers from the proxy's panic must not make a cut response look complete.
func TestProxy_CutResponseBehindRecovery(t *testing.T) {
	t.Parallel()
	owner := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "half")
		_ = Flush(w)
		panic(http.ErrAbortHandler)
	}))
	defer owner.Close()
	proxy := &Proxy{
		Transport: owner.Client().Transport,
		Rewrite:   func(out *http.Request) { out.URL.Scheme, out.URL.Host = "http", owner.Listener.Addr().String() },
		Fail:      func(_ http.ResponseWriter, _ *http.Request, err error) { t.Error(err) },
	}
	forwarder := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() { _ = recover() }()
		proxy.ServeHTTP(w, r)
	}))
	defer forwarder.Close()
	resp, err := forwarder.Client().Get(forwarder.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	if body, err := io.ReadAll(resp.Body); string(body) != "half" || err == nil {
		t.Errorf("got %q, %v; want half and an error", body, err)
	}
}
