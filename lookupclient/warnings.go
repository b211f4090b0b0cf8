package lookupclient

import (
	"context"
	"log/slog"
	"time"

	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/internal/throttle"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/gate"
	"github.com/berth/berth/placement"
)

// warnEvery is the minimum interval between identical warnings.
const warnEvery = 10 * time.Second

// warnings throttles the client's warnings. It logs each pair of message and reason at most once
// per warnEvery, with the number of suppressed repeats. Both come from fixed lists, so the limiter
// stays small.
type warnings struct {
	logger  *slog.Logger
	limiter *throttle.Limiter[warningKey]
}

type warningKey struct {
	message string
	reason  apiv1.Reason
	kind    string // one that a member of the client hosts
	// isLongTurn keeps the many rejections of a hot identity from hiding a stuck one.
	isLongTurn bool
}

func newWarnings(logger *slog.Logger) *warnings {
	return &warnings{logger: logger, limiter: throttle.New[warningKey](warnEvery)}
}

// failed logs a failed attempt if the cause is the cluster, not the request.
func (w *warnings) failed(method string, e *Error) {
	if !e.conclusive() || isUnknown(e) {
		w.warn("call failed", e.Reason, "method", method, "message", e.Message)
	}
}

// activationFailed logs an error of Kind.Activate or Activation.Fail, as an example for its kind.
func (w *warnings) activationFailed(id placement.Identity, err error) {
	w.callbackFailed("activation failed", id, err)
}

// callbackFailed logs the error of a callback, as an example for its kind.
func (w *warnings) callbackFailed(message string, id placement.Identity, err error) {
	if suppressed, ok := w.limiter.AllowCount(warningKey{message: message, kind: id.Kind}); ok {
		w.logger.Warn(message, "kind", id.Kind, "identity", id.String(), "error", err, "more", suppressed)
	}
}

// identityBusy logs a request that has got no turn, as an example for its kind.
func (w *warnings) identityBusy(id placement.Identity, queue gate.QueueStatus, err error) {
	key := warningKey{message: "identity is busy", kind: id.Kind, isLongTurn: queue.TurnAge >= gate.LongTurn}
	if suppressed, ok := w.limiter.AllowCount(key); ok {
		w.logger.Warn(key.message, "kind", id.Kind, "identity", id.String(),
			"turn_age", queue.TurnAge.Round(time.Millisecond), "waiting", queue.Waiting, "error", err, "more", suppressed)
	}
}

// reloadFailed logs the result of reloading the TLS files, if it is an error.
func (w *warnings) reloadFailed(err error) {
	if err != nil {
		w.warn("cannot load the changed TLS files; the previous ones stay in use", "", "error", err)
	}
}

// warn logs a warning, unless it was logged recently. The reason may be empty.
func (w *warnings) warn(message string, reason apiv1.Reason, args ...any) {
	if _, known := reason.Info(); !known && reason != "" {
		reason = apiv1.ReasonInternal
	}
	suppressed, ok := w.limiter.AllowCount(warningKey{message: message, reason: reason})
	if !ok {
		return
	}
	if reason != "" {
		args = append(args, "reason", string(reason))
	}
	w.logger.Warn(message, append(args, "more", suppressed)...)
}

// safeHandler replaces control and direction characters in the attributes of a record. They can
// hold keys and error messages from other users, and most handlers write them unchanged. The
// client's messages are constants, and it uses neither With nor groups.
type safeHandler struct{ slog.Handler }

// Handle implements [slog.Handler]. An attribute that is already safe keeps its type.
func (h safeHandler) Handle(ctx context.Context, r slog.Record) error {
	safe := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	r.Attrs(func(a slog.Attr) bool {
		text := a.Value.Resolve().String()
		if line := safetext.Message(text); line != text && a.Key != stackKey {
			a.Value = slog.StringValue(line)
		}
		safe.AddAttrs(a)
		return true
	})
	return h.Handler.Handle(ctx, safe)
}

// stackKey is the attribute that holds a goroutine's stack. It has several lines, and no user's text.
const stackKey = "stack"

// loggerOrDefault returns the logger for records that must not be discarded.
func (c *Client) loggerOrDefault() *slog.Logger {
	if !c.hasLogger {
		return slog.New(safeHandler{slog.Default().Handler()})
	}
	return c.config.Logger
}
