package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/cmd/internal/agent/keys"
	"github.com/berth/berth/cmd/internal/agent/service"
	"github.com/berth/berth/lookupclient"
)

// This file has the states of a graceful stop that follow the linger.

const (
	// longRequest is the age at which a request that a draining run has admitted counts as long.
	longRequest = time.Second
	// keyStopTime lets the keys stop and quick requests finish, even if the save is due.
	keyStopTime = 90 * time.Millisecond
	// abortInterval is how often a run whose saves are due looks for requests that delay them.
	abortInterval = 100 * time.Millisecond
)

var errSaveIsDue = errors.New("the rest of --leave-timeout is needed to save the key")

// drain serves the keys while jobs and long requests run, because a stopped key would have to wait for them.
func (r *run) drain() (runState, error) {
	r.stopBegan = r.linger.leaveStart()
	if r.plan.SavesOnExit { // a request without a key would delay all keys
		r.proxy.stopping.Store(true)
	}
	r.cordon()
	r.finishJobs()
	begin := time.Now()
	for changed := true; changed && !r.hooks.stuck.Load(); {
		changed = r.waitForChange(r.drainTimeLeft(begin))
	}
	r.finishCreations(begin)
	return stateLeaving, nil
}

// finishJobs waits for the running jobs, which the stop of their keys would abort.
func (r *run) finishJobs() {
	select {
	case <-r.jobs.runner.Drain():
	case <-time.After(r.until(r.plan.Serve)):
	case <-r.service.Retired.Done(): // waiting gains nothing
	}
}

// finishCreations waits for the running requests that may create a key, because a member that stops its
// keys takes no new one. Those that were running at begin get as much time as any other request. So if
// they outlast Serve, the run stops the keys instead of the member.
func (r *run) finishCreations(begin time.Time) {
	noneBefore := func(at time.Time) func() bool {
		mayCreate := func(q *service.Request) bool {
			return !q.Begin.After(at) && q.Responded.Load() == nil && accessOf(q.HTTP).target.Creation != nil
		}
		return func() bool {
			return r.service.Retired.Err() != nil || (r.keys.Counts().Creations == 0 && !r.service.Requests.Any(mayCreate))
		}
	}
	r.wait(r.until(max(r.plan.Serve, min(requestMargin, r.plan.Save))), noneBefore(time.Now()))
	if noneBefore(begin)() {
		return
	}
	r.prepareKeyStops()
	for a := range maps.Collect(r.keys.All) {
		a.Stop()
	}
	r.wait(r.until(r.plan.Save), noneBefore(begin))
}

// drainTimeLeft returns how much longer the keys may be served. That ends with the last request that
// was running at begin. It also ends once a later request is long: such requests then overlap, and
// waiting for them gains nothing. A GET without a response is no sign of that: it may be a poll that
// the next request ends.
func (r *run) drainTimeLeft(begin time.Time) time.Duration {
	left, waits := r.until(r.plan.Serve), false
	for q := range r.service.Requests.All {
		isKeyed, responded := q.Activation != nil, q.Responded.Load()
		isGet := isKeyed && q.HTTP.Method == http.MethodGet
		mayBePoll := isGet && responded == nil
		switch {
		case isKeyed && (q.Subscribed.Load() || r.service.Retired.Err() != nil): // waiting gains nothing
		case mayBePoll && r.config.RepeatGetAfter > 0: // it moves with its key
		case !q.Begin.After(begin):
			waits = waits || mayBePoll || r.plan.SavesOnExit
		case !isGet:
			left = min(left, longRequest-time.Since(q.Begin))
		case responded != nil:
			left = min(left, longRequest-time.Since(*responded))
		}
	}
	if !waits {
		return 0
	}
	return left
}

// leave stops all keys, and lets the running requests finish.
func (r *run) leave() (runState, error) {
	begin := time.Now()
	r.prepareKeyStops()
	r.member.EndLinger()
	r.beginLeave()
	allHeld := func() bool { return r.plan.SavesOnExit && r.keys.Counts().InState[keys.Serving] == 0 }
	if allHeld() { // there is none, but one may be about to start
		r.wait(keyStopTime, r.hasLeft.Load)
	}
	keysStopped := func() bool { return allHeld() || r.allPostponed() || r.hasLeft.Load() || r.hooks.stuck.Load() }
	saveIsDue := time.Now().Add(max(r.until(r.plan.Save), keyStopTime))
	// A key's hook waits for its running requests, so the time for the hooks counts from their end.
	wasRunning := func(q *service.Request) bool { return !q.Begin.After(begin) }
	r.wait(r.until(r.plan.hookDelay()), func() bool { return keysStopped() || !r.service.Requests.Any(wasRunning) })
	hooksEnd := time.Now().Add(r.plan.releaseLimit())
	inTime := r.wait(time.Until(saveIsDue), keysStopped)
	if !inTime && !r.plan.SavesOnExit {
		r.awaitLateKeys(hooksEnd, keysStopped)
		r.awaitRelease(0, keysStopped)
	}
	if r.hooks.stuck.Load() {
		return stateRescuing, nil
	}
	r.saveRejectedKeys()
	r.wait(r.until(r.plan.Save), r.hasNoKeylessRequest)
	return stateTerminating, nil
}

// prepareKeyStops must precede the stop of the keys.
func (r *run) prepareKeyStops() {
	r.holding.Store(r.plan.SavesOnExit)
	r.proxy.stopping.Store(true) // a later request without a key would get less than a step
	r.postponeRejectedKeys()
}

// runKey implements [lookupclient.Kind.Run] without hooks. The member releases a key only after it
// has returned, so the service can save on SIGTERM before the next owner loads.
func (r *run) runKey(a *lookupclient.Activation) {
	r.keys.Set(a, keys.Serving)
	defer r.keys.Set(a, keys.Dropped)
	<-a.Context().Done() // follows the key's last request
	if r.holding.Load() {
		r.keys.Set(a, keys.Held)
		select {
		case <-r.exited.Done():
		case <-r.service.Context.Done():
			_ = r.service.Wait() // if it survives, the member is closed by now
		}
	}
}

// awaitLateKeys waits for the keys that are left when the save is due. A key is served until its turn
// to stop, so it may have admitted a request only just now.
func (r *run) awaitLateKeys(deadline time.Time, done func() bool) {
	for !done() && time.Now().Before(deadline) && r.service.Context.Err() == nil {
		allowed := min(r.plan.Step+requestMargin, r.plan.Save) // no more than a request that ran at the signal
		if r.until(r.plan.lastTurn()) <= 0 {
			allowed = requestMargin
		}
		r.abortRequests(allowed)
		r.wait(min(abortInterval, time.Until(deadline)), done)
	}
}

// abortRequests ends the requests that have had the allowed time, and keep stopped keys from their saves.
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

// rescue saves what can be saved before the kill that frees a stuck key.
func (r *run) rescue() (runState, error) {
	kill := func() { r.service.Kill(context.Cause(r.service.Retired)) }
	deadline := r.stopBegan.Add(r.plan.Step + r.plan.releaseLimit()) // the stuck key has taken a step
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
	r.saveRejectedKeys()
	r.wait(r.plan.Step, r.hasNoKeylessRequest)
	kill()
	return stateEnded, r.stopResult()
}

// terminate sends SIGTERM, and waits for the service to exit.
func (r *run) terminate() (runState, error) {
	if r.service.Context.Err() != nil {
		return stateEnded, r.stopResult()
	}
	r.detach()
	limit := r.plan.Step
	if r.plan.SavesOnExit { // the exit is the save, so it may use what the requests have left
		limit = max(limit, r.until(r.plan.End-releaseTime))
	}
	killed, err := r.service.Terminate(limit)
	if killed {
		r.report.log.Error("killed the service, which did not exit after SIGTERM and may not have saved; "+
			"if it needs longer, raise --stop-timeout", "waited", limit.Round(time.Millisecond))
	}
	if err != nil {
		return stateEnded, err
	}
	return stateReleasing, nil
}

// release releases the keys that were held for the service's exit.
func (r *run) release() (runState, error) {
	r.setExited()
	if r.member != nil {
		r.awaitRelease(max(releaseTime, r.until(r.plan.End)), r.hasLeft.Load)
	}
	return stateEnded, r.stopResult()
}

// awaitRelease kills the service unless done reports true within limit.
func (r *run) awaitRelease(limit time.Duration, done func() bool) {
	if !r.wait(limit, done) {
		r.service.Kill(fmt.Errorf("--leave-timeout %v has passed", r.config.LeaveTimeout))
	}
}

// stopResult returns the result of a run that has tried to stop gracefully.
func (r *run) stopResult() error {
	if r.shutdown.Err() == nil {
		return context.Cause(r.service.Retired)
	}
	if err := context.Cause(r.service.Context); err != nil {
		return fmt.Errorf("killed the service before it had released its keys: %v", err)
	}
	return nil
}

// beginLeave calls Member.Leave in the background, once. A kill closes the member, which ends it.
func (r *run) beginLeave() {
	if r.isLeaving {
		return
	}
	r.isLeaving = true
	go func() {
		if err := r.member.Leave(context.Background()); err != nil {
			r.service.Kill(err)
		}
		r.hasLeft.Store(true)
		r.keys.Notify()
	}()
}

func (r *run) hasNoKeylessRequest() bool {
	return !r.service.Requests.Any(func(q *service.Request) bool { return q.Activation == nil })
}

// until returns the time that is left until a point of the plan.
func (r *run) until(point time.Duration) time.Duration { return time.Until(r.stopBegan.Add(point)) }

// wait reports whether done has become true within limit, and before a kill.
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
