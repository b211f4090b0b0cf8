package agent

import (
	"time"

	"github.com/berth/berth/cmd/internal/agent/keys"
)

// This file keeps rejected keys from delaying the other keys in a stop. An agent can have thousands,
// because any client can make one with a wrong password.

// rejectedSaveTime is how long a stop begins deactivate hooks for rejected keys.
const rejectedSaveTime = time.Second

// postponeRejectedKeys stops the rejected keys before the member does, so that they use neither its
// slots for Deactivate nor its --leave-rate. Their hooks wait for saveRejectedKeys.
func (r *run) postponeRejectedKeys() {
	r.hooks.turns.pauseRejected(true)
	r.keys.StopRejected()
}

// allPostponed reports whether only rejected keys are left, and wait for their deactivate hooks.
func (r *run) allPostponed() bool {
	n := r.keys.Counts()
	return n.InState[keys.Postponed] > 0 && n.InState[keys.Postponed] == n.Total()
}

// saveRejectedKeys gives the rejected keys turns for a short time, because the service may have more
// to save on SIGTERM. The others get no hook, and are released after its exit.
func (r *run) saveRejectedKeys() {
	allSaved := func() bool { return r.keys.Counts().InState[keys.Postponed] == 0 }
	if allSaved() || r.until(r.plan.LastSave) <= 0 {
		return
	}
	r.hooks.turns.pauseRejected(false)
	r.wait(min(rejectedSaveTime, r.until(r.plan.LastSave)), allSaved)
	r.hooks.turns.pauseRejected(true)
	r.wait(min(r.plan.Step, r.until(r.plan.LastSave)), r.hooks.turns.isIdle)
}
