package httproute_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

// lateBody is a body that ends after its duration.
type lateBody time.Duration

func (b lateBody) Read([]byte) (int, error) {
	time.Sleep(time.Duration(b))
	return 0, io.EOF
}

func TestHandlerTimeout_TellsAClientFromStuckCode(t *testing.T) {
	const timeout, stopTimeout, long = 2 * time.Second, 3 * time.Second, 12 * time.Second
	const pastCrash = timeout + 2*stopTimeout + 2*time.Second
	store := func(work time.Duration) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			_, err := io.Copy(io.Discard, r.Body)
			time.Sleep(work)
			fmt.Fprint(w, "complete=", err == nil)
		}
	}
	events := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		for http.NewResponseController(w).Flush() == nil {
			time.Sleep(300 * time.Millisecond)
		}
	}
	ignoreErrors := func(w http.ResponseWriter, _ *http.Request) {
		for began := time.Now(); time.Since(began) < pastCrash; time.Sleep(time.Second) {
			_, _ = w.Write(make([]byte, 1<<20))
		}
	}
	flushAndHang := func(w http.ResponseWriter, _ *http.Request) {
		_ = http.NewResponseController(w).Flush()
		time.Sleep(pastCrash)
	}
	download := func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 1<<20)) }
	upgrade := func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: chat\r\n\r\nhello")
		_, _ = io.Copy(io.Discard, conn)
	}
	for name, tt := range map[string]struct {
		serve     http.HandlerFunc
		upload    time.Duration
		want      string
		wantCrash bool
	}{
		"upload that finishes late": {store(0), timeout + stopTimeout - time.Second, "complete=true", false},
		"work after a slow upload":  {store(time.Second), timeout - time.Second/2, "complete=true", false},
		"stalled upload":            {store(0), long, "complete=false", false},
		"stalled download":          {download, 0, "unexpected EOF", false},
		"events":                    {events, 0, "", false},
		"upgrade":                   {upgrade, 0, "hello", false},
		"stuck in failing writes":   {ignoreErrors, 0, "unexpected EOF", true},
		"stuck after a flush":       {flushAndHang, 0, "", true},
		"stuck after a fast upload": {store(timeout), time.Millisecond, "complete=true", true},
		"stuck after a slow upload": {store(long), time.Second, "complete=true", true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				router := &httproute.Router{}
				client := serveInMemory(t, router, &http.Server{}, lookupclient.Kind{HandlerTimeout: timeout, StopTimeout: stopTimeout}, tt.serve)
				req, _ := http.NewRequest(http.MethodGet, "http://m/", nil)
				if tt.upload > 0 {
					req, _ = http.NewRequest(http.MethodPut, "http://m/", io.MultiReader(strings.NewReader("a"), lateBody(tt.upload)))
				}
				resp, err := client.Do(req)
				time.Sleep(long)
				got, err := read(resp, err)
				if err != nil {
					got.body = err.Error()
				}
				if crashed := router.Member.State().Held == 0; got.body != tt.want || crashed != tt.wantCrash {
					t.Errorf("got %.80q and crashed = %t, want %q and %t", got.body, crashed, tt.want, tt.wantCrash)
				}
			})
		})
	}
}

func TestHandlerTimeout_FlowingDownloadCompletes(t *testing.T) {
	export := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		for i := range 10 {
			fmt.Fprint(w, i)
			if http.NewResponseController(w).Flush() != nil {
				return
			}
			time.Sleep(time.Second)
		}
	})
	for name, tt := range map[string]struct{ serial, otherRequest, wantCut bool }{
		"beside another request":   {otherRequest: true},
		"alone in its turn":        {serial: true},
		"ahead of another request": {serial: true, otherRequest: true, wantCut: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				router := &httproute.Router{}
				kind := lookupclient.Kind{Serial: tt.serial, HandlerTimeout: time.Second, StopTimeout: 2 * time.Second}
				client := serveInMemory(t, router, &http.Server{}, kind, export)
				resp, err := client.Get("http://m/")
				if tt.otherRequest {
					time.Sleep(7 * time.Second)
					_ = router.Member.Do(t.Context(), cart("1"), 0, func(context.Context, *lookupclient.Activation) error {
						time.Sleep(900 * time.Millisecond)
						return nil
					})
				}
				if got, err := read(resp, err); (err != nil) != tt.wantCut || (err == nil && got.body != "0123456789") {
					t.Errorf("got %q, %v; want an error: %t, and otherwise the whole export", got.body, err, tt.wantCut)
				}
				time.Sleep(time.Second)
				if router.Member.State().Held == 0 {
					t.Error("the activation has crashed")
				}
			})
		})
	}
}

func TestHandlerTimeout_WaitingRequestsKeepTheirTimeouts(t *testing.T) {
	const limit = 2 * time.Second
	// whileStuck calls check after a handler has timed out, and long before it returns.
	whileStuck := func(name string, router *httproute.Router, server *http.Server, check func(*testing.T, *http.Client)) {
		echo := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			n, _ := io.Copy(io.Discard, r.Body)
			fmt.Fprint(w, n)
		})
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client := serveInMemory(t, router, server, lookupclient.Kind{Serial: true, HandlerTimeout: time.Second}, echo)
				go func() {
					_ = router.Member.Do(t.Context(), cart("1"), 0, func(context.Context, *lookupclient.Activation) error {
						time.Sleep(4 * limit)
						return nil
					})
				}()
				time.Sleep(limit)
				check(t, client)
				time.Sleep(4 * limit)
			})
		})
	}

	whileStuck("OwnerTimeout", &httproute.Router{OwnerTimeout: limit}, &http.Server{}, func(t *testing.T, client *http.Client) {
		began := time.Now()
		got, err := read(client.Get("http://m/"))
		if took := time.Since(began); took != limit || !strings.Contains(got.body, "not handled") {
			t.Errorf("got %q, %v after %v, want a rejection after %v", got.body, err, took, limit)
		}
	})
	router := &httproute.Router{}
	whileStuck("deadline", router, &http.Server{}, func(t *testing.T, _ *http.Client) {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		if _, err := post(ctx, router, "1", nil); !errors.Is(err, httproute.ErrNotHandled) {
			t.Errorf("got %v, want ErrNotHandled", err)
		}
		ctx, cancel = context.WithTimeout(t.Context(), limit) // as gRPC passes it on
		defer cancel()
		err := router.Member.Do(ctx, cart("1"), 0, nil)
		if !errors.Is(err, lookupclient.ErrGone) || ctx.Err() != nil {
			t.Errorf("got %v and %v, want ErrGone before the deadline", err, ctx.Err())
		}
	})
	whileStuck("ReadTimeout", &httproute.Router{}, &http.Server{ReadTimeout: limit}, func(t *testing.T, client *http.Client) {
		got, err := read(client.Post("http://m/", "text/plain", strings.NewReader(strings.Repeat("x", 100_000))))
		if got.body != "100000" {
			t.Errorf("got %q, %v, want the length of the whole body", got.body, err)
		}
	})
}

// serveInMemory starts a member with one active cart, which serves all requests of the client. It
// completes the router and the server.
func serveInMemory(t *testing.T, router *httproute.Router, server *http.Server, kind lookupclient.Kind, serve http.Handler, around ...middleware) *http.Client {
	cluster := lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute})
	member := cluster.Join(lookupclient.MemberConfig{Name: "m", Address: "m:80", Kinds: map[string]lookupclient.Kind{"cart": kind}})
	if _, err := cluster.Client().Resolve(t.Context(), cart("1")); err != nil {
		t.Fatal(err)
	}
	listener := bufconn.Listen(1 << 16)
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return listener.DialContext(ctx) }}
	router.Client, router.Member, router.Transport = cluster.Client(), member, transport
	identify := func(*http.Request) placement.Identity { return cart("1") }
	server.Handler = router.Handler(identify, httproute.Wrap(serve))
	for _, wrap := range around {
		server.Handler = wrap(server.Handler)
	}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	return &http.Client{Transport: transport}
}
