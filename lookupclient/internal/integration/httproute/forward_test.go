package httproute_test

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"log"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/placement"
)

func TestForward_MiddlewareHeaders(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, echo)
	middleware := func(cookie string, next http.Handler) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Vary", "Origin")
			w.Header().Set("Set-Cookie", cookie)
			next.ServeHTTP(w, r)
		}
	}
	identify := httproute.PathValue("cart", "key")
	_, owner, other := s.place(t, "1")
	owner.mux.Handle("/peer/{key}", middleware("owner", owner.router.Handler(identify, echo)))
	owner.mux.Handle("/gateway/{key}", middleware("owner", owner.router.Handler(identify, echo)))
	other.mux.Handle("/peer/{key}", middleware("other", other.router.Handler(identify, echo)))
	other.mux.Handle("/gateway/{key}", middleware("other", other.router.Forward(identify)))
	for path, want := range map[string][]string{"/peer/1": {"owner"}, "/gateway/1": {"other", "owner"}} {
		if h := postTo(t, other.server, path, nil).header; len(h["Vary"]) != 1 || !slices.Equal(h["Set-Cookie"], want) {
			t.Errorf("%s: got %v, want one Vary and the cookies %q", path, h, want)
		}
	}
}

func TestForward_VaryIsTheUnion(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, echo)
	_, owner, other := s.place(t, "1")
	for process, vary := range map[*http.ServeMux]string{owner.mux: "Cookie, origin", other.mux: "Origin, Accept-Encoding"} {
		router := other.router
		if process == owner.mux {
			router = owner.router
		}
		routed := router.Handler(httproute.PathValue("cart", "key"), echo)
		process.HandleFunc("/vary/{key}", func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Vary", vary)
			routed.ServeHTTP(w, r)
		})
	}
	got := postTo(t, other.server, "/vary/1", nil).header["Vary"]
	if want := []string{"Accept-Encoding", "Cookie, origin"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestForward_UsesServerLog(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, func(w http.ResponseWriter, _ *http.Request, _ *lookupclient.Activation) {
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	})
	var logged bytes.Buffer
	gateway := httptest.NewUnstartedServer(s.router.Forward(func(*http.Request) placement.Identity { return cart("1") }))
	gateway.Config.ErrorLog = log.New(&logged, "", 0)
	gateway.Start()
	_, _ = read(gateway.Client().Get(gateway.URL + "/carts/1")) // the response breaks off
	gateway.Close()
	if got, want := logged.String(), "unexpected EOF"; !strings.Contains(got, want) {
		t.Errorf("got the server's log %q, want %q in it", got, want)
	}
}

// The handler responds to each line as it arrives, and then with the request's trailer.
func TestForward_DuplexAndTrailer(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
		rc := http.NewResponseController(w)
		_ = rc.EnableFullDuplex()
		for lines := bufio.NewScanner(r.Body); lines.Scan(); {
			fmt.Fprintln(w, lines.Text())
			_ = rc.Flush()
		}
		fmt.Fprint(w, r.Trailer.Get("Checksum"))
	})
	_, _, other := s.place(t, "1")
	body, w := io.Pipe()
	timeout := time.AfterFunc(30*time.Second, func() { _ = w.Close() })
	defer timeout.Stop()
	req, _ := http.NewRequest(http.MethodPut, other.server.URL+"/carts/1", body)
	req.Trailer = http.Header{"Checksum": {"abc"}}
	go fmt.Fprintln(w, "one")
	resp, err := other.server.Client().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprintln(w, "two")
	_ = w.Close()
	if got, err := read(resp, nil); got.body != "one\ntwo\nabc" {
		t.Errorf("got %q, %v; want both lines and the checksum", got.body, err)
	}
}

// The forwarder has read the body before it has a connection, so a ReadTimeout cannot expire.
func TestForward_ReadsAhead(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, echo)
	body, w := io.Pipe()
	consumed := make(chan struct{})
	go func() {
		fmt.Fprint(w, "figs")
		_ = w.Close()
		close(consumed)
	}()
	router := &httproute.Router{Client: s.router.Client, Transport: transportFunc(func(r *http.Request) (*http.Response, error) {
		await(t, "the forwarder to read", consumed)
		return httproute.NewTransport(nil).RoundTrip(r)
	})}
	req, resp := httptest.NewRequest(http.MethodPost, "/carts/1", body), httptest.NewRecorder()
	req.SetPathValue("key", "1")
	router.Forward(httproute.PathValue("cart", "key")).ServeHTTP(resp, req)
	if resp.Body.String() != "1:figs" {
		t.Errorf("got %q, want the echo", resp.Body)
	}
}

// Over HTTP/2, a queued upload must not fill the window that the running request needs.
func TestQueuedUpload_HTTP2(t *testing.T) {
	t.Parallel()
	started := make(chan struct{}, 2)
	s := newService(t, lookupclient.Kind{Serial: true, QueueTimeout: time.Minute}, func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
		started <- struct{}{}
		n, err := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, n, err)
	})
	_, owner, _ := s.place(t, "1")
	server := httptest.NewUnstartedServer(owner.mux)
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	defer server.CloseClientConnections()
	const size = 3 << 20
	results := make(chan string, 2)
	upload := func() *io.PipeWriter {
		body, w := io.Pipe()
		go func() {
			resp, _ := read(server.Client().Post(server.URL+"/carts/1", "", body))
			results <- resp.body
		}()
		return w
	}
	running := upload()
	await(t, "the first handler", started)
	queued := upload()
	go func() {
		for _, w := range []*io.PipeWriter{queued, running} {
			_, _ = w.Write(make([]byte, size))
			_ = w.Close()
		}
	}()
	for range 2 {
		if got, want := await(t, "an upload", results), fmt.Sprint(size, nil); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestUpload_RemovesTemporaryFiles(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
		_ = r.ParseMultipartForm(0)
		if file, _, err := r.FormFile("photo"); err == nil {
			defer file.Close()
			fmt.Fprint(w, file.(*os.File).Name())
		}
	})
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	file, _ := form.CreateFormFile("photo", "photo.jpg")
	fmt.Fprint(file, "pixels")
	_ = form.Close()
	_, owner, _ := s.place(t, "1")
	resp, err := read(owner.server.Client().Post(owner.server.URL+"/carts/1", form.FormDataContentType(), &body))
	if _, statErr := os.Stat(resp.body); !strings.Contains(resp.body, "multipart-") || !os.IsNotExist(statErr) {
		t.Errorf("file %q: %v, %v; want it removed", resp.body, err, statErr)
	}
}

func TestPanic_KeepsStack(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, func(http.ResponseWriter, *http.Request, *lookupclient.Activation) { panic("bug") })
	_, owner, _ := s.place(t, "1")
	defer func() {
		if got := fmt.Sprint(recover()); !strings.Contains(got, "TestPanic_KeepsStack.func1") {
			t.Errorf("got the panic %q, want the handler's stack", got)
		}
	}()
	owner.mux.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/carts/1", nil))
}

// ReverseProxy clears the response headers after it has passed on an informational response.
func TestForward_MiddlewareHeadersAfter1xx(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
		w.WriteHeader(http.StatusEarlyHints)
		if r.URL.Query().Has("abort") {
			panic(http.ErrAbortHandler)
		}
	})
	forward := s.router.Forward(func(*http.Request) placement.Identity { return cart("1") })
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Access-Control-Allow-Origin", "*")
		forward.ServeHTTP(w, r)
	}))
	defer gateway.Close()
	for path, want := range map[string]int{"/carts/1": http.StatusOK, "/carts/1?abort": http.StatusBadGateway} {
		if got := postTo(t, gateway, path, nil); got.status != want || len(got.header["Access-Control-Allow-Origin"]) != 1 {
			t.Errorf("%s: got %d with %v, want %d with the gateway's header", path, got.status, got.header, want)
		}
	}
}

func TestForward_BodyTooLarge(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, echo)
	forward := s.router.Forward(func(*http.Request) placement.Identity { return cart("1") })
	gateway := httptest.NewServer(http.MaxBytesHandler(forward, 10))
	defer gateway.Close()
	got, err := read(gateway.Client().Post(gateway.URL+"/carts/1", "text/plain", strings.NewReader("more than ten bytes")))
	if got.status != http.StatusRequestEntityTooLarge {
		t.Errorf("got %d %q, %v; want 413", got.status, got.body, err)
	}
}

// http.TimeoutHandler keeps the first status that it gets, even an informational one.
func TestForward_FailedWriteIsNotAcknowledged(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
		_, _ = io.Copy(io.Discard, r.Body)
		if r.Header.Get("Expect") == "" {
			w.WriteHeader(http.StatusEarlyHints)
		}
		http.Error(w, "not saved", http.StatusInternalServerError)
	})
	forward := s.router.Forward(func(*http.Request) placement.Identity { return cart("1") })
	gateway := httptest.NewServer(http.TimeoutHandler(forward, time.Minute, ""))
	defer gateway.Close()
	for status, header := range map[int]http.Header{100: {"Expect": {"100-continue"}}, 103: {}} {
		req, _ := http.NewRequest(http.MethodPut, gateway.URL+"/carts/1", strings.NewReader("figs"))
		req.Header = header
		if got, err := read(gateway.Client().Do(req)); got.status != http.StatusInternalServerError {
			t.Errorf("after status %d: got %d %q, %v; want 500", status, got.status, got.body, err)
		}
	}
}

func TestForward_MethodOverride(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, echo)
	_, owner, other := s.place(t, "1")
	for _, m := range []member{owner, other} {
		next := m.router.Handler(httproute.PathValue("cart", "key"), func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
			fmt.Fprint(w, r.Method, " ", r.FormValue("item"))
		})
		m.mux.HandleFunc("/override/{key}", func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				r.Method = cmp.Or(r.FormValue("_method"), r.Header.Get("X-HTTP-Method-Override"))
			} else {
				_ = r.ParseForm()
			}
			next.ServeHTTP(w, r)
		})
	}
	for _, c := range []struct{ method, field, header, want string }{
		{"POST", "DELETE", "", "DELETE figs"},
		{"POST", "", "DELETE", "DELETE figs"},
		{"POST", "PUT", "", "PUT figs"},
		{"PUT", "DELETE", "PUT", "PUT figs"},
	} {
		req, _ := http.NewRequest(c.method, other.server.URL+"/override/1", strings.NewReader("item=figs&_method="+c.field))
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		req.Header.Set("X-HTTP-Method-Override", c.header)
		if got, err := read(other.server.Client().Do(req)); got.body != c.want {
			t.Errorf("%+v: got %q, %v", c, got.body, err)
		}
	}
}
