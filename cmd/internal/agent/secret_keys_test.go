//go:build linux

package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/placement"
)

const sessionID = "s:Zm9v.Ym/Fy+"

func TestAgent_LogsNoKeyFromCookie(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a")
		a.config.Routes = []string{"user=/me Cookie:sid={key}", "doc=/docs/{key}"}
		a.handle = func(_ context.Context, what, _ string) int {
			if what == "activate" {
				return http.StatusInternalServerError
			}
			return http.StatusOK
		}
		a.start()
		a.want(http.StatusServiceUnavailable, "GET", "/me", "Cookie", "sid="+sessionID)
		time.Sleep(time.Minute) // or the next warnings are suppressed
		a.want(http.StatusServiceUnavailable, "GET", "/docs/42")
		a.stop()

		log := a.log.String()
		if strings.Contains(log, "Zm9v") || !strings.Contains(log, "identity=user/(cookie)") || !strings.Contains(log, "identity=doc/42") {
			l.Errorf("the log must name doc/42, and only the kind of the session:\n%s", log)
		}
	})
}

func TestSecretKeys(t *testing.T) {
	secrets := newSecretKeys([]string{"user", "a.b"})
	id := placement.Identity{Kind: "user", Key: sessionID}
	for text, want := range map[string]string{
		id.String():                          "user/(cookie)",
		"cannot stop user/1 and a.b/2 here":  "cannot stop user/(cookie) and a.b/(cookie) here",
		"[user/1 user/2":                     "[user/(cookie) user/(cookie)",
		"/user/1 superuser/1 x-user/1 axb/1": "/user/1 superuser/1 x-user/1 axb/1",
	} {
		if got := secrets.hide(text); got != want {
			t.Errorf("hide(%q) = %q, want %q", text, got, want)
		}
	}

	err := fmt.Errorf("leave %v now: %w", id, context.DeadlineExceeded)
	if got := secrets.hideInError(err); strings.Contains(got.Error(), "Zm9v") || !errors.Is(got, context.DeadlineExceeded) {
		t.Errorf("got %v, want the same cause without the key", got)
	}

	var log strings.Builder
	secrets.hideInLog(slog.New(slog.NewTextHandler(&log, nil))).With("first", id).WithGroup("g").Warn(id.String(), "error", err, "n", 7)
	if got := log.String(); strings.Contains(got, "Zm9v") || strings.Count(got, "user/(cookie)") != 3 || !strings.Contains(got, "g.n=7") {
		t.Errorf("got %s, want three identities without their keys", got)
	}
}
