package agent

import (
	"context"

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
	if r.linger.limit == 0 {
		return stateDraining, nil
	}
	lingerUntil(r.mayCordon)
	r.cordon()
	lingerUntil(func() bool {
		onlyAlwaysOn := r.plan.SavesOnExit && !r.keys.CanFinish()
		keysFinished := r.hasLeft.Load() || onlyAlwaysOn || r.keys.HasOnlyRejected()
		return keysFinished && r.hasNoKeylessRequest()
	})
	return stateDraining, nil
}

// cordon makes the member linger behind a cordon until EndLinger, if it may.
func (r *run) cordon() {
	if r.mayCordon() {
		r.beginLeave()
	}
}

// mayCordon reports whether the member would outlast the running creations. One that has no key leaves
// immediately, so it must wait for those of requests without a key.
func (r *run) mayCordon() bool { return r.keys.Counts().Creations == 0 }
