package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/berth/berth/cmd/internal/agent/service"
)

// This file has the graceful stop of a run, which precedes both a shutdown of the agent and a restart of
// the service. There are two lists of steps, and [run.execute] chooses one by [StopPlan.SavesOnExit].
//
// A step that waits returns as soon as it has nothing left to wait for, and at the latest at the point of
// the [StopPlan] that it gets as an argument. The times in the comments are those of the default flags.
// Once the service has been killed, the remaining steps no longer wait.
//
// stop_drain.go has the steps during which the keys are still served, and stop_keys.go and
// stop_rejected.go those that stop and save the keys.

// stopTogether stops a service that saves its keys on SIGTERM. The member keeps all keys until the service
// has exited, so that no next owner loads a key before its save. All keys are unavailable meanwhile, so
// they are served for as long as any request would delay the exit anyway.
func (r *run) stopTogether() error {
	// Let keys finish by themselves within --linger. The points of the plan count from the end of this step.
	r.cordonAndLinger(func() bool { return !r.keys.CanFinish() })
	r.stopBegan = r.linger.leaveStart()

	// Until Serve (9.5s), keep serving the keys while the running work finishes. New requests without a key
	// go to other agents, because a long one would delay the exit, and so all keys.
	r.proxy.stopping.Store(true)
	r.finishJobs(r.plan.Serve)
	drainBegan := r.drain(r.plan.Serve, func(*service.Request) bool { return true })
	r.finishCreations(r.plan.Serve)

	// Stop the keys without releasing them. Until Save (20s), wait for the last requests.
	r.holding.Store(true)
	r.leave(drainBegan, r.plan.Save)
	r.awaitHeldKeys(r.plan.Save)
	r.wait(r.until(r.plan.Save), r.hasNoKeylessRequest)

	// The exit is the save, so it may use all the time that the requests have left (until 27s). The
	// member then releases the keys by End (30s).
	return r.terminateAndRelease(r.plan.End - releaseTime)
}

// stopKeyByKey stops a service with hooks or --leave-rate. The member releases each key as soon as its last
// request and its deactivate hook have ended, so a long request delays only its own key. The service gets
// SIGTERM afterwards.
func (r *run) stopKeyByKey() error {
	// Let keys finish by themselves within --linger. The points of the plan count from the end of this step.
	r.cordonAndLinger(r.keys.HasOnlyRejected)
	r.stopBegan = r.linger.leaveStart()

	// Until Serve (9.5s), keep serving the keys while jobs finish, and while a running request may be a poll.
	r.finishJobs(r.plan.Serve)
	drainBegan := r.drain(r.plan.Serve, mayBePoll)
	r.finishCreations(r.plan.Serve)

	// Stop, save and release the keys. From Save (20s) on, requests that delay a save are aborted. The
	// service is killed if keys remain after releaseLimit (30s from the end of the running requests).
	leaveBegan := r.leave(drainBegan, r.plan.Save)
	r.awaitSavedKeys(leaveBegan, r.plan.Save, r.plan.releaseLimit())
	if r.hooks.stuck.Load() {
		return r.rescue()
	}

	// Save the keys that have only had rejections, by lastSaveStart (25.5s) at the latest. Requests without a key
	// have until Save.
	r.saveRejectedKeys(r.plan.lastSaveStart())
	r.wait(r.until(r.plan.Save), r.hasNoKeylessRequest)

	// The exit gets only its Step (10s). The member then releases the rejected keys that have had no hook.
	return r.terminateAndRelease(0)
}

// terminateAndRelease sends SIGTERM to the service, and kills it unless it exits by the point exitBy, or
// within a Step if that is later. It then lets the member release the keys that have waited for the exit.
// That may take until End, and at least releaseTime.
func (r *run) terminateAndRelease(exitBy time.Duration) error {
	if r.service.Context.Err() != nil {
		return r.stopResult()
	}
	r.detach()
	if err := r.terminate(max(r.plan.Step, r.until(exitBy))); err != nil {
		return err
	}
	r.setExited()
	if r.member != nil {
		r.awaitRelease(max(releaseTime, r.until(r.plan.End)), r.hasLeft.Load)
	}
	return r.stopResult()
}

// terminate sends SIGTERM to the service, and kills it unless it exits within limit. An error means that a
// process has survived SIGKILL, and may still act for the keys.
func (r *run) terminate(limit time.Duration) error {
	killed, err := r.service.Terminate(limit)
	if killed {
		r.report.log.Error("killed the service, which did not exit after SIGTERM and may not have saved; "+
			"if it needs longer, raise --stop-timeout", "waited", limit.Round(time.Millisecond))
	}
	return err
}

// awaitRelease kills the service, which also closes the member, unless done reports true within limit.
func (r *run) awaitRelease(limit time.Duration, done func() bool) {
	if !r.wait(limit, done) {
		r.service.Kill(fmt.Errorf("--leave-timeout %v has passed", r.config.LeaveTimeout))
	}
}

// stopResult returns the result of a run that has tried to stop gracefully. Unless the agent is shutting
// down, that is the reason why the service was retired, by which the supervisor decides on a restart.
func (r *run) stopResult() error {
	if r.shutdown.Err() == nil {
		return context.Cause(r.service.Retired)
	}
	if err := context.Cause(r.service.Context); err != nil {
		return fmt.Errorf("killed the service before it had released its keys: %v", err)
	}
	return nil
}

func (r *run) hasNoKeylessRequest() bool {
	return !r.service.Requests.Any(func(q *service.Request) bool { return q.Activation == nil })
}

// until returns the time that is left until a point of the plan. It is negative once the point has passed.
func (r *run) until(point time.Duration) time.Duration { return time.Until(r.stopBegan.Add(point)) }

// wait waits until done reports true, and returns false if limit passes or the service is killed first. It
// calls done again only after a signal of the table of keys, so whatever changes done's result must call
// the table's Notify.
func (r *run) wait(limit time.Duration, done func() bool) bool {
	for deadline := time.Now().Add(limit); !done(); {
		if !r.waitForChange(time.Until(deadline)) {
			return false
		}
	}
	return true
}

// waitForChange reports whether a key or a request has changed within limit, and before a kill.
func (r *run) waitForChange(limit time.Duration) bool {
	select {
	case <-r.keys.Changed():
		return limit > 0
	case <-time.After(limit):
	case <-r.service.Context.Done():
	}
	return false
}
