package lookupclient

import (
	"context"
	"time"

	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/placement"
)

// This file is an activation as the member's [keywork.Host] sees it. member_work.go creates that host.

// jobStopTime returns the longest time that a graceful stop gives to the jobs of any kind with a Go State. It returns
// zero if no such kind has jobs.
func (t *activationTable) jobStopTime() (longest time.Duration) {
	for _, k := range t.kinds {
		if k.hasJobs() {
			longest = max(longest, k.jobStopTime())
		}
	}
	return longest
}

// countAttempt records the end of an attempt in the metrics of its kind.
func (t *activationTable) countAttempt(a keywork.Attempt) {
	t.kinds[a.Identity.Kind].metrics.attempted(a)
}

// newQueue returns the queue that starts the jobs and messages of the activation's row, until the activation
// ends. It returns nil if the activation has no member.
func (h stateHost) newQueue(row keywork.Row) *keywork.Queue {
	a := h.a
	if !a.hasMember() {
		return nil
	}
	return a.host().workHost().OpenQueue(hostedKey{a}, row)
}

// OpenQueue is newQueue for the agent.
func (p privateActivation) OpenQueue() *keywork.Queue {
	return p.a.host().workHost().OpenQueue(hostedKey(p), p.a.jobRow())
}

// jobRow returns the row of an activation that has started, or nil if its kind has no jobs.
func (a *Activation) jobRow() keywork.Row {
	if linked := a.host().config.linked; linked != nil {
		return linked.rowOf(a)
	}
	if a.cell == nil {
		return nil
	}
	return a.cell.jobRow()
}

// hostedKey implements [keywork.Key]. Its other methods are in activation_jobs_hold.go and activation_jobs_stop.go.
type hostedKey struct{ a *Activation }

func (k hostedKey) Placement() (placement.Identity, placement.Epoch) { return k.a.Identity, k.a.Epoch }

// Lifetime avoids Activation.Context, which would turn off the default IdleTimeout. A key whose jobs only wait may
// become idle.
func (k hostedKey) Lifetime() context.Context { return k.a.scope.Context() }

// Receive stores a delivery of messages. The caller must be a handler of the activation.
func (p privateActivation) Receive(ctx context.Context, d jobrow.Delivery) (jobrow.Ack, error) {
	return p.a.host().workHost().Receive(ctx, hostedKey(p), p.a.jobRow(), d)
}
