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
		u := &upload{body: iotest.ErrReader(test.err), ctx: ctx}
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
