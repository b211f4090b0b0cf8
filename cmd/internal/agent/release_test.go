//go:build linux

package agent

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/cmd/internal/agent/keys"
	"github.com/berth/berth/internal/ctxtime"
)

func TestRelease_WaitsForItsSubscription(t *testing.T) {
	const event, events = "data: x\n\n", 10
	for name, test := range map[string]struct {
		contentType           string
		header, poll, aborted bool
	}{
		"event stream":          {contentType: "text/event-stream"},
		"event stream's header": {contentType: "text/event-stream; charset=utf-8", header: true},
		"declared poll":         {contentType: "text/plain", poll: true},
		"aborted stream":        {contentType: "text/event-stream", aborted: true},
		"other response":        {contentType: "text/plain"},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				a := l.newAgent("a1")
				if !test.header {
					a.config.Release = []string{"GET /docs/{key}"}
				}
				if test.poll {
					a.config.Poll = []string{"/docs/{key}"}
				}
				a.serve = func(w http.ResponseWriter, req *http.Request) {
					w.Header().Set("Content-Type", test.contentType)
					if test.header {
						w.Header().Set(keys.HeaderRelease, "true")
					}
					for range events {
						_, _ = io.WriteString(w, event)
						_ = http.NewResponseController(w).Flush()
						ctxtime.Wait(req.Context(), time.Second)
					}
					if test.aborted {
						panic(http.ErrAbortHandler)
					}
				}
				a.start()
				if test.aborted {
					a.want(0, "GET", "/docs/1")
				} else if got := strings.Count(a.want(200, "GET", "/docs/1"), event); got != events {
					l.Errorf("got %d events, want %d", got, events)
				}
				time.Sleep(time.Second)
				l.wantCount("a1 deactivate 1", 1)
			})
		})
	}
}
