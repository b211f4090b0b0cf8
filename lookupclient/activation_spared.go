package lookupclient

import "errors"

// This file has the exceptions to the default of Kind.IdleTimeout. A stored kind gets that default because a
// stop usually loses nothing. But one of its activations may still keep something only in memory, such as a
// timer or a WebSocket. The default spares such an activation, whereas a timeout that the program has set
// does not.

// isSparedWhenIdle reports whether an idle activation must keep running, because its IdleTimeout is only the
// default, and it has something in memory. No handler may be running, because it reads a.Value.
func (a *Activation) isSparedWhenIdle() bool {
	livesInMemory := a.Value != nil || a.livesInMemory.Load() || a.sockets.Load() > 0
	return a.kind.hasDefaultIdleTimeout && livesInMemory
}

// warnIfDroppedByDefault logs a warning if the default IdleTimeout has stopped the activation. Activation.Do
// and Activation.Check call it.
//
// An application may start a timer that calls one of those methods later. The member cannot see the timer
// before it fires, so it does not spare the activation. The timer's work then fails, and has no caller to
// which it could report the error.
func (a *Activation) warnIfDroppedByDefault() {
	if cause := a.stopCause(); a.kind.hasDefaultIdleTimeout && errors.Is(cause, ErrIdle) {
		const message = "work for an idle activation was dropped; use an alarm, or set Kind.IdleTimeout to lookupclient.Never"
		a.host().warnings.callbackFailed(message, a.Identity, cause)
	}
}
