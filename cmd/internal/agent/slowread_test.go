//go:build linux

package agent

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

// The whole upload fits into socket buffers. The service has one thread, and reads 10 kB a second.
func TestSlowReaderGetsWholeUpload(t *testing.T) {
	const size, rate = 1_000_000, 10_000
	body := strings.Repeat("x", size)
	plain := fmt.Sprintf("Content-Length: %d\r\n\r\n%s", size, body)
	chunked := fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", size, body)
	for name, test := range map[string]struct {
		request   string
		forwarded bool
		hangsAt   int64 // unread bytes
		status    int
		took      time.Duration
	}{
		"at the owner":       {plain, false, 0, 200, 100 * time.Second},
		"forwarded":          {plain, true, 0, 200, 100 * time.Second},
		"forwarded, chunked": {chunked, true, 0, 200, 100 * time.Second},
		"never reads":        {plain, true, size, 504, 30 * time.Second},
		"stops reading":      {plain, true, size / 2, 504, 80 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				owner := l.newAgent("a1")
				owner.threads = 1
				owner.serve = func(_ http.ResponseWriter, req *http.Request) {
					n, _ := io.Copy(io.Discard, req.Body)
					for owner.unread.Store(n); owner.unread.Load() > 0 && ctxtime.Wait(req.Context(), time.Second); {
						owner.unread.Store(max(owner.unread.Load()-rate, test.hangsAt))
					}
				}
				a := l.startPair(owner)
				if !test.forwarded {
					a = owner
				}
				begin := time.Now()
				status := a.post("/docs/1", test.request)
				if took := time.Since(begin); status != test.status || (took-test.took).Abs() > 2*time.Second {
					l.Errorf("got %d after %v, want %d after %v", status, took, test.status, test.took)
				}
				l.wantCount("a1 SIGKILL", 0)
			})
		})
	}
}

func TestForwarderGivesUpOnSilentOwner(t *testing.T) {
	for size, want := range map[int]time.Duration{1: 35 * time.Second, 400 << 10: 85 * time.Second} {
		runLab(t, func(l *lab) {
			owner := l.newAgent("a1")
			owner.config.ResponseTimeout = time.Hour
			owner.serve = func(_ http.ResponseWriter, req *http.Request) {
				if n, _ := io.Copy(io.Discard, req.Body); n > 0 {
					<-req.Context().Done()
				}
			}
			a := l.startPair(owner)
			for _, format := range []string{"Content-Length: %d\r\n\r\n%s", "Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n"} {
				begin := time.Now()
				status := a.post("/docs/1", fmt.Sprintf(format, size, strings.Repeat("x", size)))
				if took := time.Since(begin); status != http.StatusBadGateway || (took-want).Abs() > time.Second {
					l.Errorf("%d bytes as %q: got %d after %v, want 502 after %v", size, format, status, took, want)
				}
			}
		})
	}
}
