package httpapi_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/raftnode/internal/nodetest"
)

// FuzzPaths sends arbitrary requests to the HTTP port. The server must respond, and never with an
// internal error.
func FuzzPaths(f *testing.F) {
	for _, path := range []string{
		"/", "/v1/placements/file/a", "/v1/placements/file/a:place", "/v1/placements/file/%ff", "/v1/placements?pageSize=x&kind=%zz", "/v1/cluster/servers/x",
		"/v1/placements:batchLookup", "/v1//", "/readyz?exclude=lookup&verbose", "//v1/members", "/v1/placements/file/%2F%2f:remove", "/v1/cluster:transferLeadership",
		"/v1/blocks", "/v1/blocks:remove", "/v1/members/m1:drain", "/v1/members/%00:expire", "/v1/placements/file/a:move",
	} {
		f.Add("GET", path, "")
		f.Add("POST", path, `{"identities":[{"kind":"file","key":"a"}]}`)
		f.Add("DELETE", path, "{")
	}
	network, _ := nodetest.StartFuzzServer(f)
	for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(10 * time.Millisecond) { // real time
		conn, err := network.Host("client").Dial(f.Context(), "s1:7422")
		if err != nil {
			f.Fatal(err)
		}
		if status, err := roundTrip(conn, "GET /readyz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n", "GET"); err == nil && status == http.StatusOK {
			break
		}
		if time.Now().After(deadline) {
			f.Fatal("the server is not ready")
		}
	}
	f.Fuzz(func(t *testing.T, method, path, body string) {
		if _, err := url.ParseRequestURI(path); err != nil || strings.ContainsAny(path, " \r\n") || path[0] != '/' || len(path) > 4<<10 || len(body) > 64<<10 {
			return // not an HTTP request
		}
		for _, r := range method {
			if r < 'A' || r > 'Z' {
				return
			}
		}
		if method == "" || method == "PRI" || method == "CONNECT" || len(method) > 64 {
			return
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // a request may block forever
		defer cancel()
		conn, err := network.Host("client").Dial(ctx, "s1:7422")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		status, err := roundTrip(conn, fmt.Sprintf("%s %s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", method, path, len(body), body), method)
		if err != nil || status >= 500 {
			t.Errorf("%q %q %q: got %d, %v, want a status below 500", method, path, body, status, err)
		}
	})
}

// roundTrip sends one request and returns the status of the response.
func roundTrip(conn net.Conn, text, method string) (int, error) {
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		_, _ = io.WriteString(conn, text) // the server may not read all of it
	}()
	defer func() { <-sent }()
	defer conn.Close()
	resp, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return resp.StatusCode, err
}
