package lookupclient

import (
	"log/slog"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
)

// warnEvery is the minimum interval between identical warnings.
const warnEvery = 10 * time.Second

// warnings throttles the client's warnings. It logs each pair of message and reason at most once
// per warnEvery, with the number of suppressed repeats. Both come from fixed lists, so the map
// stays small.
type warnings struct {
	logger *slog.Logger

	mu   sync.Mutex
	last map[warning]*warned
}

type warning struct {
	what string
	why  apiv1.Reason
}

type warned struct {
	at   time.Time
	more int
}

func newWarnings(logger *slog.Logger) *warnings {
	return &warnings{logger: logger, last: map[warning]*warned{}}
}

// failed logs a failed attempt if the cause is the cluster, not the request.
func (w *warnings) failed(method string, e *Error) {
	if !e.conclusive() || isUnknown(e) {
		w.warn("call failed", e.Reason, "method", method, "message", e.Message)
	}
}

// warn logs a warning, unless it was logged recently. The reason may be empty.
func (w *warnings) warn(what string, why apiv1.Reason, args ...any) {
	if _, known := why.Info(); !known && why != "" {
		why = apiv1.ReasonInternal
	}
	more, now := w.due(warning{what, why})
	if !now {
		return
	}
	if why != "" {
		args = append(args, "reason", string(why))
	}
	w.logger.Warn(what, append(args, "more", more)...)
}

// due reports whether to log x now, and how many repeats were suppressed since it was last logged.
func (w *warnings) due(x warning) (more int, now bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	last := w.last[x]
	if last == nil {
		last = &warned{}
		w.last[x] = last
	} else if time.Since(last.at) < warnEvery {
		last.more++
		return 0, false
	}
	more, last.more, last.at = last.more, 0, time.Now()
	return more, true
}
