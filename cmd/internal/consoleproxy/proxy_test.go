package consoleproxy

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestProxy(t *testing.T) {
	broken := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer broken.Close()
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.RequestURI, r.Header.Get("Cookie"), r.Header.Get("Referer"))
	}))
	defer upstream.Close()
	p := New(Config{Servers: []string{broken.Listener.Addr().String(), upstream.Listener.Addr().String()}})
	own := "http://127.0.0.1:9" + p.prefix
	for _, tt := range []struct {
		method, url string
		header      http.Header
		want        int
	}{
		{"GET", own + "/console/", http.Header{"Cookie": {"a=b"}, "Referer": {own}}, 200},
		{"GET", own + "/v1/placements/cart%2F..?level=STALE", http.Header{"Sec-Fetch-Site": {"same-origin"}}, 200},
		{"GET", own + "/console/", http.Header{"Sec-Fetch-Site": {"cross-site"}, "Sec-Fetch-Dest": {"document"}}, 200},
		{"GET", "http://localhost:1" + p.prefix + "/metrics", nil, 200},
		{"GET", "http://127.0.0.1:9/v1/cluster", nil, 403},
		{"GET", "http://127.0.0.1:9" + New(Config{}).Path(), nil, 403},
		{"GET", "http://rebound.example:9" + p.Path(), nil, 403},
		{"GET", own + "/v1/cluster", http.Header{"Sec-Fetch-Site": {"same-site"}, "Sec-Fetch-Dest": {"script"}}, 403},
		{"GET", own + "/v1/cluster", http.Header{"Origin": {"http://127.0.0.1:10"}}, 403},
		{"POST", own + "/v1/placements/cart/1:remove", nil, 405},
		{"GET", own + "/v1/snapshot", nil, 404},
		{"GET", own + "/v1/%73napshot", nil, 404},
		{"GET", own + "/debug/pprof/", nil, 404},
	} {
		r, w := httptest.NewRequest(tt.method, tt.url, nil), httptest.NewRecorder()
		if tt.header != nil {
			r.Header = tt.header
		}
		p.ServeHTTP(w, r)
		if _, path, _ := strings.Cut(tt.url, p.prefix); w.Code != tt.want || w.Code == 200 && w.Body.String() != path {
			t.Errorf("%s %s %v: got %d %q, want %d", tt.method, tt.url, tt.header, w.Code, w.Body, tt.want)
		}
	}
}

func TestProxy_SaysWhyEachServerFailed(t *testing.T) {
	broken := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer broken.Close()
	garbled := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if c, _, err := http.NewResponseController(w).Hijack(); err == nil {
			_, _ = io.WriteString(c, "another protocol\r\n")
			_ = c.Close()
		}
	}))
	defer garbled.Close()
	stopped := httptest.NewServer(nil)
	stopped.Close()
	servers := []string{broken.Listener.Addr().String(), stopped.Listener.Addr().String(), garbled.Listener.Addr().String()}
	p, w := New(Config{Servers: servers}), httptest.NewRecorder()
	p.ServeHTTP(w, httptest.NewRequest("GET", "http://127.0.0.1:9"+p.Path(), nil))
	want := fmt.Sprintf(`: %s has closed the connection; %s refuses the connection; %s has sent no HTTP response"`, servers[0], servers[1], servers[2])
	if got := w.Body.String(); w.Code != http.StatusBadGateway || !strings.Contains(got, want) {
		t.Errorf("got %d %s, want 502 with %s", w.Code, got, want)
	}
}

func TestUserListener(t *testing.T) {
	if _, err := os.Stat("/proc/net/tcp"); err != nil {
		t.Skip("the system has no table of sockets")
	}
	for _, allowed := range []int{os.Geteuid(), os.Geteuid() + 1} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		go func() {
			if c, err := (userListener{l, func(uid int) bool { return uid == allowed }}).Accept(); err == nil {
				_, _ = io.WriteString(c, "hello")
				_ = c.Close()
			}
		}()
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(time.Minute))
		got, err := io.ReadAll(c)
		if want := allowed == os.Geteuid(); err != nil || (string(got) == "hello") != want {
			t.Errorf("with user %d allowed: got %q, %v; want served = %v", allowed, got, err, want)
		}
	}
}

// namedServers responds as the name of each server says. An error takes the console's deadline.
type namedServers struct{}

func (namedServers) RoundTrip(r *http.Request) (*http.Response, error) {
	status, delay := http.StatusServiceUnavailable, 3*time.Second
	if r.URL.Host == "ok" {
		status, delay = http.StatusOK, 0
	}
	select {
	case <-time.After(delay):
		return &http.Response{StatusCode: status, Body: io.NopCloser(strings.NewReader(r.URL.Host)), Request: r}, nil
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

func TestFailover_LeavesPartitionedServer(t *testing.T) {
	const browserTimeout = 6 * time.Second
	for servers, responses := range map[string][]string{
		"NO_QUORUM ok":                  {"ok", "ok"},
		"NO_LEADER ok":                  {"ok", "ok"},
		"UNSETTLED ok":                  {"UNSETTLED", "UNSETTLED"},
		"NO_LEADER":                     {"NO_LEADER"},
		"NO_QUORUM NO_LEADER NO_LEADER": {"NO_QUORUM", "NO_LEADER"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &failover{servers: strings.Fields(servers), transport: namedServers{}}
			for _, want := range responses {
				begin := time.Now()
				resp, err := f.RoundTrip(httptest.NewRequestWithContext(t.Context(), "GET", "/v1/cluster", nil))
				if err != nil {
					t.Fatalf("%s: %v", servers, err)
				}
				got, _ := io.ReadAll(resp.Body)
				if took := time.Since(begin); string(got) != want || took >= browserTimeout {
					t.Errorf("%s: got %q after %v, want %q within %v", servers, got, took, want, browserTimeout)
				}
				time.Sleep(time.Minute)
				if err := resp.Request.Context().Err(); want == "ok" && err != nil {
					t.Errorf("%s: got %v, want a stream to stay open", servers, err)
				}
			}
		})
	}
}
