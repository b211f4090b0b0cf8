package httproute_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
)

// hidingWriter is the writer of middleware without Unwrap. It reports what would be a data race.
type hidingWriter struct {
	t     *testing.T
	w     http.ResponseWriter
	calls atomic.Int32
}

func (w *hidingWriter) enter() (leave func()) {
	if w.calls.Add(1) > 1 {
		w.t.Error("the middleware is used during another call")
	}
	return func() { w.calls.Add(-1) }
}

func (w *hidingWriter) Header() http.Header    { defer w.enter()(); return w.w.Header() }
func (w *hidingWriter) WriteHeader(status int) { defer w.enter()(); w.w.WriteHeader(status) }
func (w *hidingWriter) Flush()                 { defer w.enter()(); w.w.(http.Flusher).Flush() }

func (w *hidingWriter) Write(p []byte) (int, error) {
	defer w.enter()()
	defer func(before []byte) {
		if !bytes.Equal(p, before) {
			w.t.Error("the data has changed during a write")
		}
	}(bytes.Clone(p))
	return w.w.Write(p)
}

func hideWriter(t *testing.T) middleware {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			hiding := &hidingWriter{t: t, w: w}
			defer func() { hiding.enter() }() // no call may outlast the router
			next.ServeHTTP(hiding, req)
		})
	}
}

// stallingConn reads only the start of what the server sends until resumed is closed, so its socket fills.
type stallingConn struct {
	net.Conn
	received int
	resumed  <-chan struct{}
}

func (c *stallingConn) Read(p []byte) (int, error) {
	if c.received > 16<<10 {
		<-c.resumed
	}
	n, err := c.Conn.Read(p)
	c.received += n
	return n, err
}

// stalledTransfers are handlers that wait for such a client. They go on to use the writer and their buffer.
var stalledTransfers = map[string]func(w http.ResponseWriter, req *http.Request, buffer []byte){
	"Write": func(w http.ResponseWriter, _ *http.Request, buffer []byte) { _, _ = w.Write(buffer) },
	"WriteString": func(w http.ResponseWriter, _ *http.Request, buffer []byte) {
		_, _ = io.WriteString(w, strings.Repeat("x", len(buffer)))
	},
	"ServeContent": func(w http.ResponseWriter, req *http.Request, buffer []byte) {
		http.ServeContent(w, req, "a.zip", time.Time{}, bytes.NewReader(buffer))
	},
	"events": func(w http.ResponseWriter, _ *http.Request, buffer []byte) {
		w.Header().Set("Content-Type", "text/event-stream")
		for http.NewResponseController(w).Flush() == nil {
			_, _ = w.Write(buffer[:1000])
		}
	},
	"upload": func(_ http.ResponseWriter, req *http.Request, buffer []byte) {
		defer req.Body.Close()
		_, _ = io.ReadFull(req.Body, buffer)
	},
	"upload that is only closed": func(_ http.ResponseWriter, req *http.Request, _ []byte) { _ = req.Body.Close() },
}

func TestStop_StalledClientOfOwnServerKeepsTheSave(t *testing.T) {
	for name := range stalledTransfers {
		for _, isHidden := range []bool{false, true} {
			for _, isHTTP2 := range []bool{false, true} {
				t.Run(fmt.Sprint(name, "/hidden=", isHidden, "/HTTP2=", isHTTP2), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { testStalledClient(t, name, isHidden, isHTTP2) })
				})
			}
		}
	}
}

func testStalledClient(t *testing.T, transfer string, isHidden, isHTTP2 bool) {
	var hasSaved atomic.Bool
	kind := lookupclient.Kind{StopTimeout: 2 * time.Second}
	kind.Deactivate = func(_ *lookupclient.Activation, d lookupclient.Deactivation) { hasSaved.Store(d.MaySave) }
	serve := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		buffer := bytes.Repeat([]byte("x"), 1<<20)
		stalledTransfers[transfer](w, req, buffer)
		clear(buffer)
		http.Error(w, "failed", http.StatusBadRequest)
	})
	around := middleware(noMiddleware)
	if isHidden {
		around = hideWriter(t)
	}
	protocols := new(http.Protocols)
	protocols.SetHTTP1(!isHTTP2)
	protocols.SetUnencryptedHTTP2(isHTTP2)
	router := &httproute.Router{}
	client := serveInMemory(t, router, &http.Server{Protocols: protocols, ErrorLog: log.New(io.Discard, "", 0)}, kind, serve, around)

	resumed := make(chan struct{})
	transport := client.Transport.(*http.Transport)
	dial := transport.DialContext
	transport.Protocols = protocols
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		return &stallingConn{Conn: conn, resumed: resumed}, err
	}
	req, _ := http.NewRequest(http.MethodGet, "http://m/", nil)
	isUpload := strings.HasPrefix(transfer, "upload")
	if isUpload {
		req, _ = http.NewRequest(http.MethodPut, "http://m/", io.MultiReader(strings.NewReader("a"), lateBody(10*time.Second)))
	}
	ended := make(chan error, 1)
	go func() {
		_, err := read(client.Do(req))
		ended <- err
	}()
	time.Sleep(time.Second)
	go func() { _ = router.Client.Remove(t.Context(), cart("1"), 0, nil) }()
	time.Sleep(kind.StopTimeout + 2*time.Second)
	if !hasSaved.Load() {
		t.Error("the key has not saved")
	}
	close(resumed)
	if err := <-ended; err == nil && !isUpload && transfer != "events" {
		t.Error("the download has ended as if it were complete")
	}
	time.Sleep(10 * time.Second) // for the rest of an upload
}

func TestHiddenWriter_PassesWholeTransfers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		echo := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			body, _ := io.ReadAll(req.Body)
			_, _ = w.Write(body[:len(body)/2])
			_ = http.NewResponseController(w).Flush()
			_, _ = io.CopyN(w, bytes.NewReader(body[len(body)/2:]), int64(len(body)))
		})
		client := serveInMemory(t, &httproute.Router{}, &http.Server{}, lookupclient.Kind{}, echo, hideWriter(t))
		want := strings.Repeat("0123456", 100_000)
		if got, err := read(client.Post("http://m/", "text/plain", strings.NewReader(want))); got.body != want {
			t.Errorf("got %d bytes and %v, want the %d that were sent", len(got.body), err, len(want))
		}
	})
}
