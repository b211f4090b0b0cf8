package lookupclient

import (
	"context"
	"log/slog"

	"github.com/berth/berth/internal/safetext"
)

// safeHandler replaces control and direction characters in the attributes of a record. They can
// hold keys and error messages from other users, and most handlers write them unchanged. The
// client's messages are constants, and it uses neither With nor groups.
type safeHandler struct{ slog.Handler }

// Handle implements [slog.Handler]. An attribute that is already safe keeps its type.
func (h safeHandler) Handle(ctx context.Context, r slog.Record) error {
	safe := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	r.Attrs(func(a slog.Attr) bool {
		text := a.Value.Resolve().String()
		if line := safetext.Line(text); line != text {
			a.Value = slog.StringValue(line)
		}
		safe.AddAttrs(a)
		return true
	})
	return h.Handler.Handle(ctx, safe)
}
