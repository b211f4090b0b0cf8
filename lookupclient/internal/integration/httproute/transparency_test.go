package httproute_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
)

func TestTransparency(t *testing.T) {
	t.Parallel()
	for name, kind := range map[string]lookupclient.Kind{"concurrent": patient, "serial": serial} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newService(t, kind, echo)
			t.Run("WriterMethods", s.testWriterMethods)
			t.Run("OddForms", s.testOddForms)
			t.Run("WrongContentLength", s.testWrongContentLength)
			t.Run("UndeclaredTrailer", s.testUndeclaredTrailer)
			t.Run("IllegalPath", s.testIllegalPath)
			t.Run("UnsharedConnections", s.testUnsharedConnections)
		})
	}
}

type middleware func(http.Handler) http.Handler

func noMiddleware(h http.Handler) http.Handler { return h }

func startServer(t *testing.T, h http.Handler, http2 bool) *httptest.Server {
	server := httptest.NewUnstartedServer(h)
	server.EnableHTTP2 = http2
	if http2 {
		server.StartTLS()
	} else {
		server.Start()
	}
	t.Cleanup(server.Close)
	return server
}

// forwarderTo returns a handler that forwards the first cart to a server of its owner.
func (s *service) forwarderTo(owner *httptest.Server) http.Handler {
	router := &httproute.Router{Client: s.router.Client}
	router.Scheme, _, _ = strings.Cut(owner.URL, ":")
	router.Transport = transportFunc(func(r *http.Request) (*http.Response, error) {
		r.URL.Host = owner.Listener.Addr().String()
		return owner.Client().Transport.RoundTrip(r)
	})
	return router.Standby(firstCart)
}

// describePost describes what a client gets.
func describePost(server *httptest.Server, mediaType, body string) string {
	resp, err := server.Client().Post(server.URL, mediaType, strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	got, err := read(resp, nil)
	return fmt.Sprintf("%d, %d bytes %.80q, trailer %v, %v", got.status, len(got.body), got.body, resp.Trailer, err)
}

// wantDirectResult posts a body to the bare application, to the owner, and through forwarders.
func (s *service) wantDirectResult(t *testing.T, outer middleware, app http.HandlerFunc, mediaType, body string) {
	t.Helper()
	_, owner, _ := s.place(t, "1")
	routed := outer(owner.router.Handler(firstCart, httproute.Wrap(app)))
	want := describePost(startServer(t, outer(app), false), mediaType, body)
	for path, h := range map[string]http.Handler{
		"owner":         routed,
		"over HTTP/1.1": outer(s.forwarderTo(startServer(t, routed, false))),
		"over HTTP/2":   outer(s.forwarderTo(startServer(t, routed, true))),
	} {
		if got := describePost(startServer(t, h, false), mediaType, body); got != want {
			t.Errorf("%s, body %.30q: got %s; want %s", path, body, got, want)
		}
	}
}

func (s *service) testWriterMethods(t *testing.T) {
	_, owner, _ := s.place(t, "1")
	app := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, flushes := w.(http.Flusher)
		_, reports := w.(interface{ FlushError() error })
		_, hijacks := w.(http.Hijacker)
		_, pushes := w.(http.Pusher)
		_, notifies := w.(interface{ CloseNotify() <-chan bool })
		fmt.Fprint(w, flushes, reports, hijacks, pushes, notifies)
	})
	routed := owner.router.Handler(firstCart, httproute.Wrap(app))
	timeout := func(h http.Handler) http.Handler { return http.TimeoutHandler(h, time.Minute, "") }
	unwrapped := owner.router.Handler(firstCart, func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) { app(w, r) })
	if got := describePost(startServer(t, timeout(unwrapped), false), "", ""); !strings.Contains(got, "true true true true true") {
		t.Errorf("without Wrap: got %s, want every method", got)
	}
	for _, outer := range []middleware{noMiddleware, timeout} {
		for _, http2 := range []bool{false, true} {
			want := describePost(startServer(t, outer(app), http2), "", "")
			if got := describePost(startServer(t, outer(routed), http2), "", ""); got != want {
				t.Errorf("HTTP/2 %t: got %s; want %s", http2, got, want)
			}
		}
	}
}

func (s *service) testOddForms(t *testing.T) {
	const encoded, multipart = "application/x-www-form-urlencoded", "multipart/form-data; boundary=b"
	const field, end = "--b\r\nContent-Disposition: form-data; name=a\r\n\r\n1\r\n", "--b--\r\n"
	filler := strings.Repeat("filler\r\n", 2000)
	before := func(parse func(*http.Request)) middleware {
		return func(next http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				parse(r)
				next.ServeHTTP(w, r)
			})
		}
	}
	showForm := func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.PostForm, r.MultipartForm != nil) }
	for mediaType, bodies := range map[string][]string{
		encoded:   {"a=%zz", "a=1;b=2", "&", "a=%zz&b=1"},
		multipart: {"junk", field, end, field + end + filler, "--b\r\nno header\r\n\r\n" + filler + field + end},
	} {
		for _, body := range bodies {
			s.wantDirectResult(t, before(func(r *http.Request) { r.FormValue("a") }), showForm, mediaType, body)
		}
	}
	// ParseForm does not read a multipart form.
	showBody := func(w http.ResponseWriter, r *http.Request) {
		n, err := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, r.ContentLength, n, err)
	}
	for _, body := range []string{field + end, filler + field + end} {
		s.wantDirectResult(t, before(func(r *http.Request) { _ = r.ParseForm() }), showBody, multipart, body)
	}
}

func (s *service) testWrongContentLength(t *testing.T) {
	for _, writes := range [][]int{{}, {1}, {2999}, {3001}, {3000, 1}, {2500, 501, 1}} {
		s.wantDirectResult(t, noMiddleware, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "3000")
			for _, size := range writes {
				_, _ = io.WriteString(w, strings.Repeat("a", size))
			}
		}, "", fmt.Sprint(writes))
	}
}

func (s *service) testUndeclaredTrailer(t *testing.T) {
	for _, size := range []int{0, 1, 3000, 5000} {
		s.wantDirectResult(t, noMiddleware, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(http.TrailerPrefix+"Checksum", "abc")
			_, _ = io.WriteString(w, strings.Repeat("a", size))
		}, "", fmt.Sprint(size))
	}
}

func (s *service) testIllegalPath(t *testing.T) {
	_, owner, _ := s.place(t, "1")
	show := func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) { fmt.Fprint(w, r.RequestURI) }
	forwarder := s.forwarderTo(startServer(t, owner.router.Handler(firstCart, show), false))
	for path, want := range map[string]string{`/a%2Fb|é\#`: `/a%2Fb|é\#`, "//a%2Fb|": "//a%2Fb%7C"} {
		resp := httptest.NewRecorder()
		forwarder.ServeHTTP(resp, httptest.NewRequest(http.MethodGet, path, nil))
		if got := resp.Body.String(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func (s *service) testUnsharedConnections(t *testing.T) {
	_, owner, _ := s.place(t, "1")
	secure := startServer(t, owner.router.Handler(firstCart, func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
		if r.Method == http.MethodGet {
			go upgrade(w)()
			return
		}
		_, _ = io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, r.RemoteAddr)
	}), true)
	transport := httproute.NewTransport(secure.Client().Transport.(*http.Transport).TLSClientConfig)
	transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("tcp", secure.Listener.Addr().String())
	}
	router := &httproute.Router{Client: s.router.Client, Scheme: "https", Transport: transport}
	gateway := startServer(t, router.Forward(firstCart), false)
	shared := postTo(t, gateway, "/", nil).body
	openStream(t, gateway.URL)

	req, _ := http.NewRequest(http.MethodPut, gateway.URL, strings.NewReader("figs"))
	req.ContentLength, req.Trailer = -1, http.Header{"Checksum": {"abc"}}
	if got, err := read(gateway.Client().Do(req)); got.status != http.StatusOK || got.body == shared {
		t.Errorf("got %d %q, %v; want another connection than %s", got.status, got.body, err, shared)
	}
}
