package agent

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/cmd/internal/agent/keys"
	"github.com/berth/berth/cmd/internal/agent/service"
	"github.com/berth/berth/lookupclient"
)

// This file has the steps of a graceful stop that stop the keys, and wait for their last requests and their
// saves. stop.go has the order of the steps.

const (
	// keyStopTime is the least time that the keys get to stop, and quick requests to finish, even if the
	// save is already due.
	keyStopTime = 90 * time.Millisecond
	// abortInterval is how often a run whose saves are due looks for requests that delay them.
	abortInterval = 100 * time.Millisecond
)

var errSaveIsDue = errors.New("the rest of --leave-timeout is needed to save the key")

// leave makes the member stop all its keys, and returns the time at which it did so. It usually does not wait.
//
// The exception is a request that may create a key, and has outlasted the whole drain. That request should get
// as much time as any other, but a member that is stopping its keys accepts no new one. So leave first stops
// the existing keys itself, and waits for the request until the point creationsBy.
func (r *run) leave(drainBegan time.Time, creationsBy time.Duration) (began time.Time) {
	if r.isCreating(drainBegan) {
		r.prepareKeyStops()
		for a := range maps.Collect(r.keys.All) {
			a.Stop()
		}
		r.wait(r.until(creationsBy), func() bool { return !r.isCreating(drainBegan) })
	}
	began = time.Now()
	r.prepareKeyStops()
	r.member.EndLinger()
	r.beginLeave()
	return began
}

// prepareKeyStops must precede the stop of the keys. From now on, requests without a key go to other agents
// if there are any, because this service could no longer give them a whole Step.
func (r *run) prepareKeyStops() {
	r.proxy.stopping.Store(true)
	r.postponeRejectedKeys()
}

// beginLeave calls Member.Leave in the background, once. That call needs no deadline: if the stop takes too
// long, the run kills the service, which closes the member and so ends the call.
func (r *run) beginLeave() {
	r.leaveOnce.Do(func() {
		go func() {
			if err := r.member.Leave(context.Background()); err != nil {
				r.service.Kill(err)
			}
			r.hasLeft.Store(true)
			r.keys.Notify()
		}()
	})
}

// runKey implements [lookupclient.Kind.Run] without hooks. The member releases a key only after runKey has
// returned. So in [run.stopTogether], runKey holds a stopped key until the service has saved it and exited.
func (r *run) runKey(a *lookupclient.Activation) {
	r.keys.Set(a, keys.Serving)
	defer r.keys.Set(a, keys.Dropped)
	<-a.Context().Done() // the key has stopped, and its last request has ended
	r.recordDeparture(a)
	if r.holding.Load() {
		r.keys.Set(a, keys.Held)
		select {
		case <-r.exited.Done():
		case <-r.service.Context.Done():
			_ = r.service.Wait() // if a process survives the kill, the member is closed by now, and releases nothing
		}
	}
}

// awaitHeldKeys waits until the last request of each key has ended, so that runKey holds all keys.
func (r *run) awaitHeldKeys(by time.Duration) {
	allHeld := func() bool { return r.keys.Counts().InState[keys.Serving] == 0 }
	if allHeld() { // the table may not know yet of a key that is just starting
		r.wait(keyStopTime, r.hasLeft.Load)
	}
	r.wait(max(r.until(by), keyStopTime), func() bool { return allHeld() || r.hasLeft.Load() })
}

// awaitSavedKeys waits until the member has released all keys but the rejected ones, or a key is stuck. From
// the point abortFrom on, it aborts requests that delay a save. It kills the service if the deactivate hooks
// together take longer than hooksLimit.
func (r *run) awaitSavedKeys(leaveBegan time.Time, abortFrom, hooksLimit time.Duration) {
	done := func() bool { return r.allPostponed() || r.hasLeft.Load() || r.hooks.stuck.Load() }
	saveIsDue := time.Now().Add(max(r.until(abortFrom), keyStopTime))

	// A key's hook cannot begin while the key has a request. So hooksLimit counts from the end of the requests
	// that were running when the keys stopped, or from hookDelay if they take longer.
	wasRunning := func(q *service.Request) bool { return !q.Begin.After(leaveBegan) }
	r.wait(r.until(r.plan.hookDelay()), func() bool { return done() || !r.service.Requests.Any(wasRunning) })
	hooksEnd := time.Now().Add(hooksLimit)

	if !r.wait(time.Until(saveIsDue), done) {
		r.awaitLateKeys(hooksEnd, done)
		r.awaitRelease(0, done)
	}
}

// awaitLateKeys waits for the keys that are left when the save is due, and aborts the requests that delay
// them. The member stops only some keys at a time, and serves the others meanwhile, so a request may have
// only just arrived. It still gets a Step, but no more than a request that was running at the signal. After
// lastSaveStart, only quick requests can finish.
func (r *run) awaitLateKeys(deadline time.Time, done func() bool) {
	for !done() && time.Now().Before(deadline) && r.service.Context.Err() == nil {
		allowed := min(r.plan.Step+requestMargin, r.plan.Save)
		if r.until(r.plan.lastSaveStart()) <= 0 {
			allowed = requestMargin
		}
		r.abortRequests(allowed)
		r.wait(min(abortInterval, time.Until(deadline)), done)
	}
}

// abortRequests aborts each request that has run for the allowed time, and whose key has begun to stop.
func (r *run) abortRequests(allowed time.Duration) {
	for q := range r.service.Requests.All {
		if q.Activation == nil || time.Since(q.Begin) < allowed {
			continue
		}
		select {
		case <-q.Activation.Stopping():
			q.Abort(errSaveIsDue)
		default:
		}
	}
}

// rescue ends a stop in which a key is stuck, because its deactivate hook has failed for good. The service
// may still act for that key, so only a kill can free it (A2). rescue first saves the other keys.
func (r *run) rescue() error {
	kill := func() { r.service.Kill(context.Cause(r.service.Retired)) }
	// The stuck key's hook has already been retried for a Step, which the other hooks should not lose.
	deadline := r.stopBegan.Add(r.plan.Step + r.plan.releaseLimit())
	defer time.AfterFunc(time.Until(deadline), kill).Stop()
	var saved atomic.Bool
	var saving sync.WaitGroup
	defer saving.Wait()
	saving.Go(func() {
		r.hooks.saveAll()
		saved.Store(true)
		r.keys.Notify()
	})
	if !r.wait(r.until(r.plan.Save), saved.Load) {
		r.awaitLateKeys(deadline, saved.Load)
	}
	r.saveRejectedKeys(r.plan.lastSaveStart())
	r.wait(r.plan.Step, r.hasNoKeylessRequest)
	kill()
	return r.stopResult()
}
