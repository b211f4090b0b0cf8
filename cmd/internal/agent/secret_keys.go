package agent

import (
	"context"
	"log/slog"
	"regexp"
	"strings"
)

// secretKeys removes the keys of some kinds from the agent's log. A key from a cookie is usually a
// session ID, with which any reader of the log could log in.
//
// It works on text, because errors of the client, the servers and the service name identities too.
type secretKeys struct {
	identity *regexp.Regexp // nil if no kind is secret
}

func newSecretKeys(kinds []string) secretKeys {
	if len(kinds) == 0 {
		return secretKeys{}
	}
	quoted := make([]string, len(kinds))
	for i, kind := range kinds {
		quoted[i] = regexp.QuoteMeta(kind)
	}
	// The first group keeps a longer kind, and a path, from matching. A cookie has no spaces.
	return secretKeys{regexp.MustCompile(`(^|[^\w./-])(` + strings.Join(quoted, "|") + `)/\S+`)}
}

func (s secretKeys) hide(text string) string {
	return s.identity.ReplaceAllString(text, "${1}${2}/(cookie)")
}

func (s secretKeys) hideInError(err error) error {
	if s.identity == nil || err == nil {
		return err
	}
	return errorWithoutKeys{text: s.hide(err.Error()), cause: err}
}

func (s secretKeys) hideInLog(log *slog.Logger) *slog.Logger {
	if s.identity == nil {
		return log
	}
	return slog.New(logWithoutKeys{log.Handler(), s})
}

type errorWithoutKeys struct {
	text  string
	cause error
}

func (e errorWithoutKeys) Error() string { return e.text }
func (e errorWithoutKeys) Unwrap() error { return e.cause }

type logWithoutKeys struct {
	slog.Handler
	secrets secretKeys
}

func (l logWithoutKeys) Handle(ctx context.Context, record slog.Record) error {
	clean := slog.NewRecord(record.Time, record.Level, l.secrets.hide(record.Message), record.PC)
	for attr := range record.Attrs {
		clean.AddAttrs(l.hide(attr))
	}
	return l.Handler.Handle(ctx, clean)
}

func (l logWithoutKeys) WithAttrs(attrs []slog.Attr) slog.Handler {
	clean := make([]slog.Attr, len(attrs))
	for i, attr := range attrs {
		clean[i] = l.hide(attr)
	}
	return logWithoutKeys{l.Handler.WithAttrs(clean), l.secrets}
}

func (l logWithoutKeys) WithGroup(name string) slog.Handler {
	return logWithoutKeys{l.Handler.WithGroup(name), l.secrets}
}

// hide keeps the type of a value that has no secret.
func (l logWithoutKeys) hide(attr slog.Attr) slog.Attr {
	text := attr.Value.Resolve().String()
	if !l.secrets.identity.MatchString(text) {
		return attr
	}
	return slog.String(attr.Key, l.secrets.hide(text))
}
