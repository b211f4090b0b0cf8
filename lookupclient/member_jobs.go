package lookupclient

import (
	"time"

	"github.com/berth/berth/internal/jobs"
	"github.com/berth/berth/internal/private"
)

// This file has the member's part in jobs and messages: the settings that package service provides, and the wait
// for running jobs during Leave. activation_jobs.go has the runner that the member's activations share.

// jobDrainTime is how long Leave waits for running jobs before it stops their keys, which aborts the jobs.
const jobDrainTime = 9500 * time.Millisecond

type memberConfigView = private.View[privateMemberConfig]

// privateMemberConfig has the methods of a [MemberConfig] that only package service may call.
type privateMemberConfig struct{ c *MemberConfig }

// For is for [private.Of].
func (privateMemberConfig) For(c *MemberConfig) privateMemberConfig { return privateMemberConfig{c} }

// HasJobs reports whether the State of any kind has jobs or messages.
func (p privateMemberConfig) HasJobs() bool { return p.c.hasJobs() }

// SetDeliver lets the member send messages through deliver.
func (p privateMemberConfig) SetDeliver(deliver jobs.Deliver) { p.c.deliver = deliver }

func (k *Kind) hasJobs() bool { return k.state != nil && k.state.hasJobs() }

func (c *MemberConfig) hasJobs() bool {
	for _, k := range c.Kinds {
		if k.hasJobs() {
			return true
		}
	}
	return false
}

// jobDrain is the state of a Leave's wait for running jobs. That wait follows MemberConfig.Linger, and precedes
// any hand-over. The member's loop owns it.
type jobDrain struct {
	until    time.Time       // when the time for the jobs runs out; zero until the wait begins
	idle     <-chan struct{} // closed once no attempt is running; nil until the member is cordoned
	hasEnded bool
}

// awaitsJobs reports whether Leave should keep waiting for running jobs. The first call begins that wait, and each
// later call advances it without blocking, because the loop must keep renewing the lease.
//
// The member serves all its keys meanwhile. If it stopped a key first, that key's requests could reach the next
// owner only after the key's jobs had finished.
func (l *memberLoop) awaitsJobs(now time.Time) bool {
	g, d := l.linger, &l.linger.jobs
	runner := l.table.jobRunner()
	if runner == nil || d.hasEnded {
		return false
	}
	if d.until.IsZero() {
		d.until = now.Add(jobDrainTime)
	}
	// A draining runner moves a key instead of starting its job. Before the cluster has cordoned this member, it
	// could place that key here again.
	if g.cordoned && d.idle == nil {
		d.idle = runner.Drain()
	}
	select {
	case <-d.idle:
		d.hasEnded = true
	default:
		n := l.table.size()
		isLate := !now.Before(d.until) || g.isDeadlineNear(now, pacing(n, l.m.config.LeaveRate))
		// If renewals fail, the second half of the lease is needed to save and release the keys.
		isLosingLease := l.incarnation.Remaining() <= l.ttl/2
		d.hasEnded = n == 0 || isLate || isLosingLease || l.isLingerInterrupted()
	}
	return !d.hasEnded
}
