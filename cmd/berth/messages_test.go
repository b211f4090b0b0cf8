package main

import (
	"encoding/json"
	"errors"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
)

// A hint that is pasted into a shell passes exactly the identity that the error is about.
func TestHints_QuoteKeys(t *testing.T) {
	hint := regexp.MustCompile(`next: berth (?:place|unblock) (.*) (?:gives it|takes it)`)
	for _, key := range []string{"42", "a&b", "a b", "it's", "$HOME", "`echo`", "*", "-x", "--all", "KIND", "a\u202eb", `a\`} {
		for _, reason := range []apiv1.Reason{apiv1.ReasonNotPlaced, apiv1.ReasonIdentityBlocked} {
			var stderr strings.Builder
			a := &app{err: &stderr, printer: output.Printer{Format: output.Table}}
			a.report(t.Context(), &lookupclient.Error{Reason: reason, Metadata: map[string]string{"kind": "cart", "key": key}})
			m := hint.FindStringSubmatch(stderr.String())
			if m == nil {
				t.Fatalf("no hint in %q", &stderr)
			}
			got, err := exec.Command("sh", "-c", "printf '<%s>' "+m[1]).Output()
			if string(got) != "<cart/"+key+">" || err != nil {
				t.Errorf("key %q: the shell reads %s as %q, %v", key, m[1], got, err)
			}
		}
	}
}

func TestMessages_Neutralized(t *testing.T) {
	const text = "begin\u202e\x1b[2J\r\u009b\u2066end"
	serveLog := func(format string) func(*app) {
		return func(a *app) { (&serving{app: a, format: format}).newLogger(hclog.Info).Info(text, "key", text) }
	}
	report := func(err error) func(*app) { return func(a *app) { a.report(t.Context(), err) } }
	call := &lookupclient.Error{Reason: apiv1.ReasonIdentityBlocked, Message: text}
	for _, tt := range []struct {
		name   string
		format output.Format
		print  func(*app)
	}{
		{"call", output.Table, report(call)},
		{"usage", output.Table, report(errors.New(text))},
		{"refusal", output.Table, report(&raftnode.RefusedError{Err: errors.New(text), Next: text})},
		{"batch item", output.Table, func(a *app) { new(failures).say(a, []*apiv1.Error{{Message: text}}) }},
		{"waiting", output.Table, func(a *app) { a.waiting()(text) }},
		{"client log", output.Table, func(a *app) { a.warn(); a.logger.Warn(text, "key", text) }},
		{"server log", output.Table, serveLog("text")},
		{"JSON error", output.JSON, report(call)},
		{"JSON server log", output.JSON, serveLog("json")},
	} {
		var stderr strings.Builder
		tt.print(&app{err: &stderr, printer: output.Printer{Format: tt.format}})
		got := stderr.String()
		if safetext.Lines(got) != got || !strings.Contains(got, "begin") {
			t.Errorf("%s: %q", tt.name, got)
		}
		if tt.format == output.JSON {
			var record struct {
				Key   string
				Error struct{ Message string }
			}
			if err := json.Unmarshal([]byte(got), &record); err != nil || record.Key+record.Error.Message != text {
				t.Errorf("%s: %q does not have the exact value: %v", tt.name, got, err)
			}
		}
	}
}
