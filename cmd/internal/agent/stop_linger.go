package agent

import (
	"context"
	"maps"
	"time"

	"github.com/berth/berth/cmd/internal/agent/service"
	"github.com/berth/berth/lookupclient"
)

// This file has the first state of a shutdown, in which the member still serves all its keys.

// cordonAndLinger takes no new keys, and lets keys and requests finish within --linger.
func (r *run) cordonAndLinger() (runState, error) {
	r.report.log.Info("leaving the cluster", "keys", r.member.State().Held, "linger", r.linger.limit)
	defer context.AfterFunc(r.linger.ctx, r.keys.Notify)()
	defer context.AfterFunc(r.service.Retired, r.keys.Notify)()
	lingerUntil := func(done func() bool) {
		r.wait(lookupclient.LingerMax, func() bool { return r.linger.ctx.Err() != nil || r.service.Retired.Err() != nil || done() })
	}
	r.creator.stop()
	r.finishCreationsAtSignal()
	if r.linger.limit == 0 {
		return stateDraining, nil
	}
	// Without a cordon, the agent can still take rotated keys. Other agents send it no new ones,
	// because they prefer themselves.
	delaysCordon := r.table.HasRotations() && r.table.CreatesAllKinds()
	lingerUntil(func() bool { return r.keys.Counts().Creations == 0 && !(delaysCordon && r.keys.CanFinish(true)) })
	r.beginLeave()
	lingerUntil(func() bool {
		onlyAlwaysOn := r.plan.SavesOnExit && !r.keys.CanFinish(false)
		keysFinished := r.hasLeft.Load() || onlyAlwaysOn || r.keys.HasOnlyRejected()
		return keysFinished && r.hasNoKeylessRequest()
	})
	return stateDraining, nil
}

// finishCreationsAtSignal gives the requests that may create a key as much time as any other. The
// member cannot leave meanwhile, so the run itself stops the keys when they may admit no more requests.
func (r *run) finishCreationsAtSignal() {
	limit := min(r.plan.Save, r.plan.Requests)
	serveTime := r.linger.limit + max(r.plan.Serve, requestMargin)
	if r.finishCreations(min(serveTime, limit)) || serveTime >= limit {
		return
	}
	r.prepareKeyStops()
	for a := range maps.Collect(r.keys.All) {
		a.Stop()
	}
	r.finishCreations(limit - serveTime)
}

// finishCreations waits for the running requests that may create a key, and reports whether they have
// finished. The cluster places no key on a member that is leaving.
func (r *run) finishCreations(limit time.Duration) bool {
	begin := time.Now()
	mayCreate := func(q *service.Request) bool {
		return !q.Begin.After(begin) && q.Responded.Load() == nil && accessOf(q.HTTP).target.Creation != nil
	}
	return r.wait(min(limit, r.plan.Requests), func() bool {
		return r.service.Retired.Err() != nil || (r.keys.Counts().Creations == 0 && !r.service.Requests.Any(mayCreate))
	})
}
