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

// notFoundMax returns how many keys of a kind stay although they have only had status 404 or 410. With
// --release-not-found=false, that status concerns something inside a key that the activate hook has
// accepted. --create needs the key to be free regardless.
//
// A stop saves them all before the service's own save. So they are few, even for a service that runs
// the default number of hooks one after the other.
func (c *Config) notFoundMax() int {
	if c.ReleaseNotFound || c.Hooks == "" || len(c.Create) > 0 {
		return 0
	}
	return max(1, c.MaxHooks/4)
}

// postponeRejectedKeys stops the rejected keys before the member does, so that they use neither its
// slots for Deactivate nor its --leave-rate. Their hooks wait for saveRejectedKeys.
func (r *run) postponeRejectedKeys() {
	r.hooks.limiter.pauseRejected(true)
	r.keys.StopRejected()
}

// allPostponed reports whether only rejected keys are left, and wait for their deactivate hooks.
func (r *run) allPostponed() bool {
	n := r.keys.Counts()
	return n.InState[keys.Postponed] > 0 && n.InState[keys.Postponed] == n.Total()
}

// saveRejectedKeys lets the deactivate hooks of the rejected keys begin, but only for a limited time, because
// the service may have more to save on SIGTERM. The keys that get no hook are released after its exit.
func (r *run) saveRejectedKeys(by time.Duration) {
	defer r.warnOfSkippedSaves()
	allSaved := func() bool { return r.keys.Counts().InState[keys.Postponed] == 0 }
	if allSaved() || r.until(by) <= 0 {
		return
	}
	r.hooks.limiter.pauseRejected(false)
	if r.config.notFoundMax() > 0 {
		notFoundSaved := func() bool { return r.keys.Counts().NotFound == 0 }
		r.wait(min(r.plan.Step, r.until(by)), notFoundSaved)
	}
	r.wait(min(r.rejectedSaveTime(), r.until(by)), allSaved)
	r.hooks.limiter.pauseRejected(true)
	r.wait(min(r.plan.Step, r.until(by)), r.hooks.limiter.isIdle) // for the hooks that have begun
}

// rejectedSaveTime returns how long the hooks of rejected keys may begin from now. Only a
// --leave-timeout that the user has set shows that the grace period allows more than the default.
func (r *run) rejectedSaveTime() time.Duration {
	isRestart := r.shutdown.Err() == nil // the other keys may be waiting for the next run
	if isRestart || !r.config.LeaveTimeoutIsSet {
		return rejectedSaveTimeDefault
	}
	spare := r.until(r.plan.End - r.plan.Step - releaseTime) // the exit and the release need the rest
	return max(rejectedSaveTimeDefault, spare)
}

func (r *run) warnOfSkippedSaves() {
	if skipped := r.hooks.limiter.waitingRejected(); skipped > 0 {
		r.report.log.Warn("skipped the deactivate hooks of keys that have only had rejections; "+
			"to save them in a shutdown, set or raise --leave-timeout", "keys", skipped)
	}
}
