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

// newSlowReader prepares a service with one thread. Each upload fits into its socket buffers, and it
// reads 10 kB a second until hangsAt bytes are left.
func (l *lab) newSlowReader(hangsAt int64) *labAgent {
	owner := l.newAgent("a1")
	owner.threads = 1
	owner.serve = func(_ http.ResponseWriter, req *http.Request) {
		n, _ := io.Copy(io.Discard, req.Body)
		for owner.unread.Store(n); owner.unread.Load() > 0 && ctxtime.Wait(req.Context(), time.Second); {
			owner.unread.Store(max(owner.unread.Load()-10_000, hangsAt))
		}
	}
	return owner
}

func bodyOfSize(size int) string { return fmt.Sprintf("Content-Length: %d\r\n\r\n%*s", size, size, "") }

func TestSlowReaderGetsWholeUpload(t *testing.T) {
	const size = 1_000_000
	body := strings.Repeat("x", size)
	plain := bodyOfSize(size)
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
				owner := l.newSlowReader(test.hangsAt)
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

func TestHookWaitsForSlowReader(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newSlowReader(0).start()
		time.AfterFunc(2*time.Second, func() { l.request("GET", "http://a1:8080/docs/new") })
		if got := a.post("/docs/1", bodyOfSize(1_000_000)); got != http.StatusOK {
			l.Errorf("got %d, want 200", got)
		}
		time.Sleep(time.Minute)
		l.wantCount("a1 exit", 0)
	})
}

func TestSlowClientHidesNoHang(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.threads = 1
		a.serve = func(_ http.ResponseWriter, req *http.Request) {
			for n := int64(1); n > 0; a.unread.Add(n) { // as the kernel does for a process that hangs
				n, _ = io.CopyN(io.Discard, req.Body, 1)
			}
			<-a.process.Load().ctx.Done() // it stays hung if the agent aborts the request
		}
		conn, err := l.dialFrom("user")(l.Context(), "", a.start().config.Listen)
		if err != nil {
			l.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
		_, _ = io.WriteString(conn, "PUT /docs/1 HTTP/1.1\r\nHost: a\r\nContent-Length: 999\r\n\r\n")
		for range 60 {
			time.Sleep(701 * time.Millisecond)
			_, _ = io.WriteString(conn, "x")
		}
		l.wantCount("a1 SIGKILL", 1)
	})
}

func TestKeylessUploadEndsWithItsMember(t *testing.T) {
	for isolated, want := range map[bool]int{false: 200, true: 502} {
		runLab(t, func(l *lab) {
			owner, other := l.newSlowReader(0), l.newAgent("a2")
			owner.config.Pass, other.config.Pass = []string{"/any"}, []string{"/any"}
			owner.start()
			other.start().failsToStart.Store(true)
			other.process.Load().crash()
			time.Sleep(time.Second)
			if isolated {
				time.AfterFunc(time.Second, func() { l.network.Cut("a1", "a2", true); l.cluster.CutMember("a1") })
			}
			begin := time.Now()
			if got := other.post("/any", bodyOfSize(600_000)); got != want || isolated && time.Since(begin) > 36*time.Second {
				l.Errorf("isolated %t: got %d after %v, want %d", isolated, got, time.Since(begin), want)
			}
			l.network.Cut("a1", "a2", false)
			l.cluster.Heal()
		})
	}
}
