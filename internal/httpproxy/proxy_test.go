package httpproxy

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/textproto"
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

// A server may accept a request first, and read its body later. Its client must be asked for that body,
// but only once, and not after a rejection.
func TestProxy_AcceptedRequestKeepsItsBody(t *testing.T) {
	const now, later = 0, time.Second
	for name, test := range map[string]struct {
		status    int
		readsAt   time.Duration // the response begins in between
		wantAsked int
		want      string
	}{
		"accepted, read later": {http.StatusAccepted, later, 1, "figs"},
		"accepted, read now":   {http.StatusAccepted, now, 1, "figs"},
		"rejected":             {http.StatusForbidden, later, 0, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			received := make(chan string, 1)
			forwarder := httptest.NewTestServer(t, &Proxy{
				Transport: roundTripFunc(func(req *http.Request) (*http.Response, error) {
					time.AfterFunc(test.readsAt, func() {
						body, _ := io.ReadAll(req.Body)
						received <- string(body)
					})
					time.Sleep(later / 2)
					body, owner := io.Pipe()
					time.AfterFunc(time.Minute, func() { _ = owner.Close() })
					return &http.Response{StatusCode: test.status, ContentLength: -1, Body: body}, nil
				}),
				Rewrite: func(*http.Request) {},
				Fail:    func(_ http.ResponseWriter, _ *http.Request, err error) { t.Error(err) },
			})
			client := forwarder.Client()
			client.Transport.(*http.Transport).ExpectContinueTimeout = time.Hour

			asked := 0
			ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{
				Got1xxResponse: func(int, textproto.MIMEHeader) error { asked++; return nil },
			})
			req, _ := http.NewRequestWithContext(ctx, http.MethodPut, forwarder.URL, strings.NewReader("figs"))
			req.Header.Set("Expect", "100-continue")
			resp, err := client.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = io.Copy(io.Discard, resp.Body)
			_ = resp.Body.Close()
			if got := <-received; got != test.want || asked != test.wantAsked {
				t.Errorf("%s: got %q, and status 100 %d times; want %q and %d", name, got, asked, test.want, test.wantAsked)
			}
		})
	}
}

// HAProxy cuts an upload if status 100 and the response arrive together. A body that is cut after its
// first read must still end with its error.
func TestProxy_AcceptanceFollowsStartOfBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent io.Reader
		proxy := &Proxy{
			Transport: roundTripFunc(func(req *http.Request) (*http.Response, error) {
				sent = req.Body
				body, owner := io.Pipe()
				time.AfterFunc(time.Minute, func() { _ = owner.Close() })
				return &http.Response{StatusCode: http.StatusAccepted, ContentLength: -1, Body: body}, nil
			}),
			Rewrite: func(*http.Request) {},
			Fail:    func(_ http.ResponseWriter, _ *http.Request, err error) { t.Error(err) },
		}
		body, client := io.Pipe()
		req := httptest.NewRequest(http.MethodPut, "/", iotest.DataErrReader(body))
		req.Header.Set("Expect", "100-continue")
		w := httptest.NewRecorder()
		go proxy.ServeHTTP(w, req)
		defer time.Sleep(time.Hour)

		synctest.Wait()
		if w.Flushed {
			t.Fatal("the response has begun before the body")
		}
		_, _ = io.WriteString(client, "fi")
		_ = client.CloseWithError(io.ErrUnexpectedEOF)
		synctest.Wait()
		if got, err := io.ReadAll(sent); !w.Flushed || string(got) != "fi" || err != io.ErrUnexpectedEOF {
			t.Errorf("got %q, %v, response %t; want fi, an unexpected EOF and a response", got, err, w.Flushed)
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
