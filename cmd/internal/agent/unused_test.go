//go:build linux

package agent

import (
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/httpproxy"
	"github.com/berth/berth/lookupclient/httproute"
)

func TestPortOutlastsForwarder(t *testing.T) {
	if idleMax := httproute.NewTransport(nil).IdleConnTimeout; keepAliveTimeout <= idleMax || headerTimeout <= httpproxy.UnusedMax {
		t.Errorf("a port waits %v and %v, want more than %v and %v", keepAliveTimeout, headerTimeout, idleMax, httpproxy.UnusedMax)
	}
}

// The forwarder's connection expires unused, just before the request is written to it.
func TestForward_ConnectionExpires(t *testing.T) {
	for name, x := range map[string]struct {
		rest string
		size int64
	}{
		"no body":       {bodyOfSize(0), 0},
		"retained body": {bodyOfSize(10_000), 10_000},
		"streamed body": {"Transfer-Encoding: chunked\r\n\r\n3\r\ntea\r\n0\r\n\r\n", 3},
	} {
		for _, path := range []string{"/docs/1", "/any"} {
			t.Run(name+path, func(t *testing.T) {
				runLab(t, func(l *lab) {
					owner, other := l.newAgent("a1"), l.newAgent("a2")
					owner.config.Pass, other.config.Pass = []string{"/any"}, []string{"/any"}
					var sizes []int64
					owner.serve = func(_ http.ResponseWriter, req *http.Request) {
						size, _ := io.Copy(io.Discard, req.Body)
						sizes = append(sizes, size)
					}
					other.afterDial = sync.OnceFunc(func() { time.Sleep(httpproxy.UnusedMax + time.Millisecond) })
					owner.start()
					other.start().failsToStart.Store(true)
					other.process.Load().crash()
					time.Sleep(time.Second)

					got := fmt.Sprint(other.post(path, x.rest), sizes)
					if want := fmt.Sprint(http.StatusOK, []int64{x.size}); got != want {
						t.Errorf("got the status and the sizes %s, want %s", got, want)
					}
				})
			})
		}
	}
}
