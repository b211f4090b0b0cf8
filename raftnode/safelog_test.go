package raftnode

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestSafeLogger(t *testing.T) {
	const text = "a\u202e\x1b\u009bb"
	for name, write := range map[string]func(hclog.Logger){
		"message":  func(l hclog.Logger) { l.Info(text) },
		"string":   func(l hclog.Logger) { l.Warn("m", "k", text) },
		"error":    func(l hclog.Logger) { l.Error("m", "k", errors.New(text)) },
		"slice":    func(l hclog.Logger) { l.Debug("m", "k", []string{text}) },
		"struct":   func(l hclog.Logger) { l.Trace("m", "k", struct{ Text string }{text}) },
		"Log":      func(l hclog.Logger) { l.Log(hclog.Info, text) },
		"With":     func(l hclog.Logger) { l.With("k", text).Info("m") },
		"Named":    func(l hclog.Logger) { l.Named("raft").ResetNamed("x").Info(text) },
		"standard": func(l hclog.Logger) { l.StandardLogger(nil).Print(text) },
	} {
		for _, asJSON := range []bool{false, true} {
			var out bytes.Buffer
			write(safeLogger{hclog.New(&hclog.LoggerOptions{Output: &out, Level: hclog.Trace, JSONFormat: asJSON})})
			if got := out.String(); !strings.Contains(got, "a\ufffd\ufffd\ufffdb") || strings.Count(got, "\n") != 1 {
				t.Errorf("%s: %q", name, got)
			}
		}
	}
}
