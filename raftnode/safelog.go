package raftnode

import (
	"fmt"
	"io"
	"log"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/internal/safetext"
)

// safeLogger replaces control and direction characters in what a server logs. Reasons, names and
// errors come from users and from the network, and hclog writes messages and JSON unescaped.
type safeLogger struct{ hclog.Logger }

// Log implements [hclog.Logger].
func (l safeLogger) Log(level hclog.Level, message string, args ...any) {
	l.write(level >= l.GetLevel(), func(m string, args ...any) { l.Logger.Log(level, m, args...) }, message, args)
}

// Trace implements [hclog.Logger].
func (l safeLogger) Trace(m string, args ...any) { l.write(l.IsTrace(), l.Logger.Trace, m, args) }

// Debug implements [hclog.Logger].
func (l safeLogger) Debug(m string, args ...any) { l.write(l.IsDebug(), l.Logger.Debug, m, args) }

// Info implements [hclog.Logger].
func (l safeLogger) Info(m string, args ...any) { l.write(l.IsInfo(), l.Logger.Info, m, args) }

// Warn implements [hclog.Logger].
func (l safeLogger) Warn(m string, args ...any) { l.write(l.IsWarn(), l.Logger.Warn, m, args) }

// Error implements [hclog.Logger].
func (l safeLogger) Error(m string, args ...any) { l.write(l.IsError(), l.Logger.Error, m, args) }

// write formats nothing for a level that is off. It still calls the logger, which may have sinks
// with other levels.
func (safeLogger) write(enabled bool, to func(string, ...any), message string, args []any) {
	if enabled {
		message, args = safetext.Line(message), safeArgs(args)
	}
	to(message, args...)
}

// With implements [hclog.Logger].
func (l safeLogger) With(args ...any) hclog.Logger {
	return safeLogger{l.Logger.With(safeArgs(args)...)}
}

// Named implements [hclog.Logger].
func (l safeLogger) Named(name string) hclog.Logger { return safeLogger{l.Logger.Named(name)} }

// ResetNamed implements [hclog.Logger].
func (l safeLogger) ResetNamed(name string) hclog.Logger {
	return safeLogger{l.Logger.ResetNamed(name)}
}

// StandardLogger implements [hclog.Logger].
func (l safeLogger) StandardLogger(o *hclog.StandardLoggerOptions) *log.Logger {
	return log.New(l.StandardWriter(o), "", 0)
}

// StandardWriter implements [hclog.Logger].
func (l safeLogger) StandardWriter(o *hclog.StandardLoggerOptions) io.Writer {
	if o == nil {
		o = &hclog.StandardLoggerOptions{}
	}
	line := func(s string) string { return safetext.Line(strings.TrimSuffix(s, "\n")) + "\n" }
	return safetext.Writer{Out: l.Logger.StandardWriter(o), Filter: line}
}

// safeArgs replaces each argument that prints unsafely by a safe string. The others keep their
// type. Line feeds stay, because hclog indents or escapes them in values.
func safeArgs(args []any) []any {
	args = slices.Clone(args)
	for i, arg := range args {
		text := fmt.Sprint(arg)
		if safe := safetext.Lines(text); safe != text {
			args[i] = safe
		}
	}
	return args
}
