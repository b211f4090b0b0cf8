//go:build unix

package peertls

import (
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/httpproxy"
)

// BenchmarkForward compares the CPU time of one caller's forwarded requests over a stream with that over a
// TLS connection of their own. The caller, the forwarder and the owner all run in this process. The two
// transports take turns, so that a change in the machine's speed affects both.
func BenchmarkForward(b *testing.B) {
	for _, x := range []struct {
		name            string
		bytes, requests int
	}{{"read", 200, 500}, {"download", 32 << 20, 1}} {
		b.Run(x.name, func(b *testing.B) {
			f := newFleet(b)
			block := make([]byte, min(x.bytes, 32<<10))
			owner, _ := startServer(b, f.owner.Listener, func(w http.ResponseWriter, _ *http.Request) {
				for range x.bytes / len(block) {
					_, _ = w.Write(block)
				}
			})
			forwarders := []string{startForwarder(b, f.caller.Transport(), owner), startForwarder(b, unsharedTransport(f.caller), owner)}
			client, buffer := clientOf(b, &http.Transport{}), make([]byte, 32<<10)
			var used [2]time.Duration
			for b.Loop() {
				for i, url := range forwarders {
					before := processCPUTime()
					for range x.requests {
						resp := must(client.Get(url))
						if n, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, resp.Body, buffer); n != int64(x.bytes) {
							b.Fatalf("got %d bytes and %v, want %d", n, err, x.bytes)
						}
						_ = resp.Body.Close()
					}
					used[i] += processCPUTime() - before
				}
			}
			b.ReportMetric(float64(used[1].Microseconds())/float64(b.N*x.requests), "unshared-cpu-µs/request")
			b.ReportMetric(float64(used[0])/float64(used[1]), "stream÷unshared")
		})
	}
}

// startForwarder starts a proxy without TLS for the server at the URL owner, and returns its own URL.
func startForwarder(t testing.TB, transport *http.Transport, owner string) string {
	t.Cleanup(transport.CloseIdleConnections)
	proxy := &httpproxy.Proxy{
		Transport: transport,
		Rewrite:   func(out *http.Request) { out.URL.Scheme, out.URL.Host = "https", strings.TrimPrefix(owner, "https://") },
		Fail: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, err.Error(), http.StatusBadGateway)
		},
	}
	url, _ := startServer(t, func(l net.Listener) net.Listener { return l }, proxy.ServeHTTP)
	return strings.Replace(url, "https", "http", 1)
}

func processCPUTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for invalid arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
