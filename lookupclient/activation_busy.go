package lookupclient

import (
	"context"
	"errors"
	"time"
)

// This file names a stuck or hot identity in its owner's log.

// longTurn separates a slow or stuck handler from the many short turns of a hot identity. It is also
// the wait after which a caller that disconnects counts as having timed out.
const longTurn = time.Second

// queueStatus describes the queue of a serial activation.
type queueStatus struct {
	turnAge time.Duration // of the running turn
	waiting int
}

func (a *Activation) queueStatus() queueStatus {
	a.mu.Lock()
	defer a.mu.Unlock()
	running := a.gate.calls.first
	if running == nil {
		return queueStatus{}
	}
	return queueStatus{turnAge: time.Since(running.turnBegan), waiting: int(a.gate.count) - 1}
}

// warnIfBusy logs a request that has got no turn, if the queue is the reason. r must have left the queue.
func (a *Activation) warnIfBusy(r *request, waited time.Duration, err error) {
	if !errors.Is(err, ErrBusy) || errors.Is(err, ErrDeadlock) || a.stopCause() != nil {
		return
	}
	queue := a.queueStatus()
	callerLeftEarly := r.Err() == context.Canceled && max(waited, queue.turnAge) < longTurn
	if !callerLeftEarly {
		a.host().warnings.identityBusy(a.Identity, queue, err)
	}
}
