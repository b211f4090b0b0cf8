package httproute_test

import (
	"context"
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
	store := func(work time.Duration) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			_, err := io.Copy(io.Discard, r.Body)
			time.Sleep(work)
			fmt.Fprint(w, "complete=", err == nil)
		}
	}
	tick := func(contentType string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", contentType)
			for http.NewResponseController(w).Flush() == nil {
				time.Sleep(300 * time.Millisecond)
			}
		}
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
		"endless download":          {tick("text/plain"), 0, "unexpected EOF", false},
		"events":                    {tick("text/event-stream"), 0, "", false},
		"upgrade":                   {upgrade, 0, "hello", false},
		"stuck after a fast upload": {store(timeout), time.Millisecond, "complete=true", true},
		"stuck after a slow upload": {store(long), time.Second, "complete=true", true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, member := serveInMemory(t, lookupclient.Kind{HandlerTimeout: timeout, StopTimeout: stopTimeout}, tt.serve)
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
				if crashed := member.State().Held == 0; got.body != tt.want || crashed != tt.wantCrash {
					t.Errorf("got %.80q and crashed = %t, want %q and %t", got.body, crashed, tt.want, tt.wantCrash)
				}
			})
		})
	}
}

// serveInMemory starts a member with one active cart, which serves all requests of the client.
func serveInMemory(t *testing.T, kind lookupclient.Kind, serve http.Handler) (*http.Client, *lookupclient.Member) {
	cluster := lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute})
	member := cluster.Join(lookupclient.MemberConfig{Name: "m", Kinds: map[string]lookupclient.Kind{"cart": kind}})
	if _, err := cluster.Client().Resolve(t.Context(), cart("1")); err != nil {
		t.Fatal(err)
	}
	listener := bufconn.Listen(1 << 16)
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return listener.DialContext(ctx) }}
	router := &httproute.Router{Client: cluster.Client(), Member: member, Transport: transport}
	identify := func(*http.Request) placement.Identity { return cart("1") }
	server := &http.Server{Handler: router.Handler(identify, httproute.Wrap(serve))}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	return &http.Client{Transport: transport}, member
}
