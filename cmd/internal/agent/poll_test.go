//go:build linux

package agent

import (
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

// newFeedAgent prepares an agent whose service holds each request for /changes. With the query "begin",
// it first sends the headers, and with "flood" data without end.
func (l *lab) newFeedAgent(name string, declared bool) *labAgent {
	a := l.newAgent(name)
	if declared {
		a.config.Poll = []string{"/docs/{key}/changes"}
	}
	a.serve = func(w http.ResponseWriter, req *http.Request) {
		if !strings.HasSuffix(req.URL.Path, "/changes") {
			return
		}
		switch req.URL.RawQuery {
		case "begin":
			_ = http.NewResponseController(w).Flush()
		case "flood":
			flood(w)
		}
		ctxtime.Wait(req.Context(), 15*time.Second)
		_, _ = io.WriteString(w, name)
	}
	return a
}

// flood writes a response until a write fails.
func flood(w http.ResponseWriter) {
	// httputil.ReverseProxy flushes the headers in a timer, under the mutex of its writes. Let that
	// finish first: if it waited behind a blocked write, virtual time would stop.
	_ = http.NewResponseController(w).Flush()
	time.Sleep(time.Millisecond)

	for {
		if _, err := w.Write(make([]byte, 64<<10)); err != nil {
			return
		}
	}
}

func TestPoll_EndsWithItsKey(t *testing.T) {
	for name, test := range map[string]struct {
		method, query, hooks string
		move, repeat         bool
		status               int // zero if the response is cut
	}{
		"GET":           {method: "GET", status: 502},
		"POST":          {method: "POST", hooks: "/berth", status: 502},
		"feed":          {method: "GET", query: "begin"},
		"move":          {method: "POST", query: "begin", hooks: "/berth", move: true},
		"repeated GET":  {method: "GET", repeat: true, status: 200},
		"repeated feed": {method: "GET", query: "begin", repeat: true},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				a, other := l.newFeedAgent("a1", true), l.newFeedAgent("a2", true)
				a.config.Hooks = test.hooks
				if test.repeat {
					a.config.RepeatGetAfter = 5 * time.Second
				}
				a.start().placeKeys(2)
				end := other.start().load(2)
				var polling sync.WaitGroup
				polling.Go(func() { other.want(test.status, test.method, "/docs/1/changes?"+test.query) })
				time.Sleep(3 * time.Second)
				begin := time.Now()
				if test.move {
					l.move("1", other)
				}
				a.stop()
				if took := time.Since(begin); took > 2*time.Second {
					l.Errorf("the stop took %v, want at most 2s", took)
				}
				if longest := end(); longest > 2*time.Second {
					l.Errorf("a request waited for %v, want at most 2s", longest)
				}
				polling.Wait()
				if log := a.log.String(); strings.Contains(log, "level=WARN") {
					l.Errorf("got the log %s, want no warning", log)
				}
			})
		})
	}
}

func TestPoll_EndsAlthoughClientDoesNotRead(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newFeedAgent("a1", true).start()
		conn, err := l.dialFrom("user")(l.Context(), "", a.config.Listen)
		if err != nil {
			l.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
		_, _ = io.WriteString(conn, "GET /docs/1/changes?flood HTTP/1.1\r\nHost: a1\r\n\r\n")
		time.Sleep(time.Second)
		a.shutDown()
		time.Sleep(2 * time.Second)
		l.wantCount("a1 deactivate 1", 1)
	})
}

func TestPoll_EndsWithItsForwarder(t *testing.T) {
	runLab(t, func(l *lab) {
		l.newFeedAgent("a1", true).start().placeKeys(1)
		forwarder := l.newFeedAgent("a2", true).start()
		time.AfterFunc(time.Second, forwarder.shutDown)
		if got := forwarder.want(502, "POST", "/docs/0/changes"); !strings.Contains(got, errPollEnded.Error()) {
			l.Errorf("got %q, want %q", got, errPollEnded)
		}
		forwarder.stop()
	})
}

func TestPoll_WarningNamesTheFlag(t *testing.T) {
	for _, test := range []struct {
		hooks, requested string
		want             bool
	}{{"/berth", "1", true}, {"/berth", "0", false}, {"", "0", true}} {
		runLab(t, func(l *lab) {
			a, other := l.newFeedAgent("a1", false), l.newFeedAgent("a2", false)
			a.config.Hooks = test.hooks
			a.start().placeKeys(2)
			other.start()
			time.AfterFunc(time.Second, a.shutDown)
			var waiting sync.WaitGroup
			waiting.Go(func() {
				time.Sleep(11 * time.Second)
				other.want(200, "PUT", "/docs/"+test.requested)
			})
			other.want(200, "POST", "/docs/1/changes?begin")
			waiting.Wait()
			a.stop()
			const warning = `declare it with --poll" agent=a1 method=POST path=/docs/1/changes`
			if got := strings.Contains(a.log.String(), warning); got != test.want {
				l.Errorf("hooks %q, key %s: got a warning: %v, want %v", test.hooks, test.requested, got, test.want)
			}
		})
	}
}
