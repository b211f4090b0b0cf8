package agent

import (
	"time"

	"github.com/berth/berth/cmd/internal/agent/keys"
)

// This file keeps rejected keys from delaying the other keys in a stop. An agent can have thousands,
// because any client can make one with a wrong password.

// rejectedSaveTimeDefault is how long a stop begins deactivate hooks for rejected keys, unless it is
// known to have more time.
const rejectedSaveTimeDefault = time.Second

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

// saveRejectedKeys gives the rejected keys turns for a limited time, because the service may have more
// to save on SIGTERM. The others get no hook, and are released after its exit.
func (r *run) saveRejectedKeys() {
	defer r.warnOfSkippedSaves()
	allSaved := func() bool { return r.keys.Counts().InState[keys.Postponed] == 0 }
	if allSaved() || r.until(r.plan.LastSave) <= 0 {
		return
	}
	r.hooks.turns.pauseRejected(false)
	r.wait(min(r.rejectedSaveTime(), r.until(r.plan.LastSave)), allSaved)
	r.hooks.turns.pauseRejected(true)
	r.wait(min(r.plan.Step, r.until(r.plan.LastSave)), r.hooks.turns.isIdle)
}

// rejectedSaveTime returns how long the hooks of rejected keys may begin from now. Only a
// --leave-timeout that the user has set shows that the grace period allows more than the default.
// The service's exit and the release keep their time, so with 30s the hooks begin until 17s.
func (r *run) rejectedSaveTime() time.Duration {
	isRestart := r.shutdown.Err() == nil // the other keys may be waiting for the next run
	if isRestart || !r.config.LeaveTimeoutIsSet {
		return rejectedSaveTimeDefault
	}
	spare := r.until(r.config.LeaveTimeout - r.plan.Step - releaseTime)
	return max(rejectedSaveTimeDefault, spare)
}

func (r *run) warnOfSkippedSaves() {
	if skipped := r.hooks.turns.waitingRejected(); skipped > 0 {
		r.report.log.Warn("skipped the deactivate hooks of keys that have only had rejections; "+
			"to save them in a shutdown, set or raise --leave-timeout", "keys", skipped)
	}
}
