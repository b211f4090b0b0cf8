package servecmd

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/internal/safetext"
)

func TestLogger_AuditsAtEachLevel(t *testing.T) {
	var stderr strings.Builder
	log := newServerLog(&cli.App{Err: &stderr}, "", hclog.Warn, false)
	log.audit.Info("first action")
	log.setLevel(hclog.Error)
	log.audit.Info("second action")
	log.server.Warn("a warning")
	log.Flush()
	if got := stderr.String(); strings.Count(got, "action") != 2 || strings.Contains(got, "a warning") {
		t.Errorf("got %q, want only the two actions", got)
	}
}

func TestLogger_Neutralized(t *testing.T) {
	const text = "begin\u202e\x1b[2J\r\u009b\u2066end"
	for _, format := range []string{"text", "json"} {
		var stderr strings.Builder
		log := newServerLog(&cli.App{Err: &stderr}, "", hclog.Info, format == "json")
		log.server.Info(text, "key", text)
		log.Flush()
		got := stderr.String()
		if safetext.Lines(got) != got || !strings.Contains(got, "begin") {
			t.Errorf("%s: got %q, want the text without control characters", format, got)
		}
		var record struct{ Key string }
		if format == "json" && (json.Unmarshal([]byte(got), &record) != nil || record.Key != text) {
			t.Errorf("%q does not have the exact value", got)
		}
	}
}
