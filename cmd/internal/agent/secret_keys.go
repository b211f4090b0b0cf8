package agent

import (
	"context"
	"log/slog"
	"regexp"
	"strings"
)

// secretKeys removes the keys of some kinds from the agent's log and errors. A key that comes from a cookie
// is usually a session ID, with which any reader of the log could log in as that user.
//
// It searches text for KIND/KEY instead of filtering one attribute, because the errors of the client, the
// servers and the service contain identities too.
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
	// The first group matches the character before the kind. So for the kind "session", neither
	// "usersession/1" nor the path "/session/1" matches. The key ends at the next space, because a cookie
	// contains none.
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

// hide replaces an attribute that contains a secret key by a string without that key. Any other attribute
// stays as it is, so that a number is still logged as a number.
func (l logWithoutKeys) hide(attr slog.Attr) slog.Attr {
	text := attr.Value.Resolve().String()
	if !l.secrets.identity.MatchString(text) {
		return attr
	}
	return slog.String(attr.Key, l.secrets.hide(text))
}
