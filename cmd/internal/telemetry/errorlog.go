package telemetry

import (
	"fmt"
	"sync"
	"time"

	"github.com/berth/berth/internal/throttle"
)

// logInterval is the minimum time between two warnings about the same operation.
const logInterval = 10 * time.Minute

// exportErrorLogger logs the failures of one operation. It logs the first failure immediately,
// later ones at most once per logInterval, and the recovery after a logged failure.
type exportErrorLogger struct {
	prefix string
	log    func(string)
	limit  *throttle.Limiter[struct{}]

	mu      sync.Mutex
	failing bool // a failure has been logged, but no recovery yet
}

func newExportErrorLogger(prefix string, log func(string)) *exportErrorLogger {
	return &exportErrorLogger{prefix: prefix, log: log, limit: throttle.New[struct{}](logInterval)}
}

// record records the result of one attempt.
func (l *exportErrorLogger) record(err error) {
	if text := l.message(err); text != "" {
		l.log(text)
	}
}

// message updates the state and returns the text to log, or the empty string.
func (l *exportErrorLogger) message(err error) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		if !l.failing {
			return ""
		}
		l.failing = false
		return l.prefix + ": recovered"
	}
	suppressed, ok := l.limit.AllowCount(struct{}{})
	if !ok {
		return ""
	}
	text := fmt.Sprintf("%s: %v", l.prefix, err)
	if suppressed > 0 {
		text += fmt.Sprintf(" (%d failures since the last warning)", suppressed+1)
	}
	l.failing = true
	return text
}

// Handle implements otel.ErrorHandler.
func (l *exportErrorLogger) Handle(err error) { l.record(err) }
