package cli

import (
	"encoding/json"
	"errors"
	"os/exec"
	"regexp"
	"strings"
	"testing"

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
			a := &App{Err: &stderr, Printer: output.Printer{Format: output.Table}}
			a.Report(t.Context(), &lookupclient.Error{Reason: reason, Metadata: map[string]string{"kind": "cart", "key": key}})
			m := hint.FindStringSubmatch(stderr.String())
			if m == nil {
				t.Fatalf("no hint in %q", &stderr)
			}
			got, err := exec.Command("sh", "-c", "printf '<%s>' "+m[1]).Output()
			if string(got) != "<cart/"+key+">" || err != nil {
				t.Errorf("key %q: the shell reads %s as %q, %v; want the identity", key, m[1], got, err)
			}
		}
	}
}

func TestMessages_Neutralized(t *testing.T) {
	const text = "begin\u202e\x1b[2J\r\u009b\u2066end"
	report := func(err error) func(*App) { return func(a *App) { a.Report(t.Context(), err) } }
	call := &lookupclient.Error{Reason: apiv1.ReasonIdentityBlocked, Message: text}
	for _, tt := range []struct {
		name   string
		format output.Format
		print  func(*App)
	}{
		{"call", output.Table, report(call)},
		{"usage", output.Table, report(errors.New(text))},
		{"refusal", output.Table, report(&raftnode.RefusedError{Err: errors.New(text), Next: text})},
		{"batch item", output.Table, func(a *App) { new(Failures).Print(a, []*apiv1.Error{{Message: text}}) }},
		{"waiting", output.Table, func(a *App) { a.WaitLogger()(text) }},
		{"client log", output.Table, func(a *App) { a.EnableClientLog(); a.logger.Warn(text, "key", text) }},
		{"JSON error", output.JSON, report(call)},
	} {
		var stderr strings.Builder
		tt.print(&App{Err: &stderr, Printer: output.Printer{Format: tt.format}})
		got := stderr.String()
		if safetext.Lines(got) != got || !strings.Contains(got, "begin") {
			t.Errorf("%s: got %q, want the text without control characters", tt.name, got)
		}
		if tt.format == output.JSON {
			var record struct {
				Error struct{ Message string }
			}
			if err := json.Unmarshal([]byte(got), &record); err != nil || record.Error.Message != text {
				t.Errorf("%s: %q does not have the exact value: %v", tt.name, got, err)
			}
		}
	}
}
