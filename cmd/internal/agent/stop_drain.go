package agent

import (
	"context"
	"net/http"
	"time"

	"github.com/berth/berth/cmd/internal/agent/service"
	"github.com/berth/berth/lookupclient"
)

// This file has the steps of a graceful stop during which the member still serves its keys. Once a key has
// stopped, its new requests must wait for the next owner, which gets the key only after the running work has
// ended. So it is better to finish that work first. stop.go has the order of the steps.

// longRequest is the age at which a request that has arrived during the drain counts as long.
const longRequest = time.Second

// cordonAndLinger begins a shutdown: the member takes no new keys, and its keys and requests get up to
// --linger to finish by themselves. noKeyIsWorthWait reports whether the linger may end although keys are
// left. A restart of the service does not linger.
func (r *run) cordonAndLinger(noKeyIsWorthWait func() bool) {
	if r.shutdown.Err() == nil {
		return
	}
	r.report.log.Info("leaving the cluster", "keys", r.member.State().Held, "linger", r.linger.limit)
	defer context.AfterFunc(r.linger.ctx, r.keys.Notify)()
	defer context.AfterFunc(r.service.Retired, r.keys.Notify)()
	lingerUntil := func(done func() bool) {
		r.wait(lookupclient.LingerMax, func() bool { return r.linger.ctx.Err() != nil || r.service.Retired.Err() != nil || done() })
	}
	r.creator.stop()
	if r.linger.limit == 0 {
		return
	}
	lingerUntil(r.mayCordon)
	r.cordon()
	lingerUntil(func() bool { return (r.hasLeft.Load() || noKeyIsWorthWait()) && r.hasNoKeylessRequest() })
}

// cordon keeps the cluster from placing new keys on the member, if mayCordon allows that. It does so by
// beginning the member's Leave, which lingers, and so stops no key, until [run.leave] ends the linger.
func (r *run) cordon() {
	if r.mayCordon() {
		r.beginLeave()
	}
}

// mayCordon reports whether no request without a key is running that may still create one. A member that
// has no key completes its Leave immediately, and the new key could then not be placed on it.
func (r *run) mayCordon() bool { return r.keys.Counts().Creations == 0 }

// finishJobs cordons the member, lets no further job start, and waits until the running jobs have ended.
// Stopping their keys would abort them.
//
// A key with a waiting job moves to another agent, but only behind the cordon. A request that may create a key
// delays the cordon, so finishJobs tries again after each change.
func (r *run) finishJobs(by time.Duration) {
	defer r.work.EndDrain()
	idle, timeout := r.work.Drain(), time.After(r.until(by))
	for {
		r.cordon()
		select {
		case <-r.keys.Changed():
			continue
		case <-idle:
		case <-timeout:
		case <-r.service.Retired.Done(): // the service is unfit to serve, so its keys should move now
		}
		return
	}
}

// drain keeps serving the keys until those running requests have ended for which isWorthWait reports true.
// It returns the time at which it began.
func (r *run) drain(by time.Duration, isWorthWait func(*service.Request) bool) (began time.Time) {
	began = time.Now()
	for changed := true; changed && !r.hooks.stuck.Load(); {
		changed = r.waitForChange(r.drainTimeLeft(began, by, isWorthWait))
	}
	return began
}

// drainTimeLeft returns how much longer it is useful to serve the keys. That is zero once the last request
// has ended that was running when the drain began, and that is worth the wait.
//
// The time also runs out once a later request has become long. Long requests then overlap, so there may
// never be a moment without one. A GET counts as long only from its response on, because before that it may
// be a poll that the next request ends.
func (r *run) drainTimeLeft(began time.Time, by time.Duration, isWorthWait func(*service.Request) bool) time.Duration {
	left, waits := r.until(by), false
	for q := range r.service.Requests.All {
		isKeyed, responded := q.Activation != nil, q.Responded.Load()
		switch {
		case isKeyed && q.Subscribed.Load(): // a socket or a subscription may not end until its key stops
		case isKeyed && r.service.Retired.Err() != nil: // the service is unfit to serve, so its keys should move now
		case mayBePoll(q) && r.config.RepeatGetAfter > 0: // it will be repeated at the key's next owner
		case !q.Begin.After(began):
			waits = waits || isWorthWait(q)
		case !isKeyed || q.HTTP.Method != http.MethodGet:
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

// mayBePoll reports whether q is a GET for a key that has no response yet. A long poll ends when another
// request changes its key. If that key stopped now, the poll and that request would wait for each other.
func mayBePoll(q *service.Request) bool {
	return q.Activation != nil && q.HTTP.Method == http.MethodGet && q.Responded.Load() == nil
}

// finishCreations waits for the running requests whose responses may create a key, because a member that
// is stopping its keys accepts no new one. Even if the plan leaves no time for serving, a quick request gets
// until requestMargin.
func (r *run) finishCreations(by time.Duration) {
	began := time.Now()
	r.wait(r.until(max(by, min(requestMargin, r.plan.Save))), func() bool { return !r.isCreating(began) })
}

// isCreating reports whether a stop should wait for a request that may create a key. Among the requests
// that have a key themselves, only those count that had arrived by the given time.
func (r *run) isCreating(arrivedBy time.Time) bool {
	mayCreate := func(q *service.Request) bool {
		return !q.Begin.After(arrivedBy) && q.Responded.Load() == nil && accessOf(q.HTTP).target.Creation != nil
	}
	return r.service.Retired.Err() == nil && (r.keys.Counts().Creations > 0 || r.service.Requests.Any(mayCreate))
}
