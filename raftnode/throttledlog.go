package raftnode

import (
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/internal/throttle"
)

// logInterval is the minimum time between equal throttled log lines.
const logInterval = time.Minute

// throttledLogger logs each distinct message at most once per logInterval, except at debug level.
// hashicorp/raft logs every failed attempt, which is several lines a second for as long as a peer
// is down.
type throttledLogger struct {
	hclog.Logger
	limiter *throttle.Limiter[string]
}

func newThrottledLogger(l hclog.Logger) *throttledLogger {
	return &throttledLogger{Logger: l, limiter: throttle.New[string](logInterval)}
}

// Info implements [hclog.Logger].
func (l *throttledLogger) Info(message string, args ...any) {
	if l.allow(message, args) {
		l.Logger.Info(message, args...)
	}
}

// Warn implements [hclog.Logger].
func (l *throttledLogger) Warn(message string, args ...any) {
	if l.allow(message, args) {
		l.Logger.Warn(message, args...)
	}
}

// Error implements [hclog.Logger].
func (l *throttledLogger) Error(message string, args ...any) {
	if l.allow(message, args) {
		l.Logger.Error(message, args...)
	}
}

// allow reports whether to log a message. When it compares messages, it ignores the error and the
// backoff, which differ between attempts.
func (l *throttledLogger) allow(message string, args []any) bool {
	if l.IsDebug() {
		return true
	}
	key := message
	for i := 0; i+1 < len(args); i += 2 {
		if args[i] != "error" && args[i] != "backoff time" {
			key += fmt.Sprint(" ", args[i+1])
		}
	}
	return l.limiter.Allow(key)
}
