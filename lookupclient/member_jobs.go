package lookupclient

import (
	"time"

	"github.com/berth/berth/internal/jobs"
	"github.com/berth/berth/internal/private"
)

// This file has what the jobs of all keys of a member share.

// jobDrainTime is how long Leave lets running jobs finish.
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

// jobDrain is the part of a linger in which running jobs finish. The member's loop owns it.
type jobDrain struct {
	until    time.Time       // zero until it begins
	idle     <-chan struct{} // nil until the member is cordoned
	hasEnded bool
}

// awaitsJobs advances the drain, and reports whether it continues. The member serves all its keys meanwhile,
// so that no request waits for a job.
func (l *memberLoop) awaitsJobs(now time.Time) bool {
	g, d := l.linger, &l.linger.jobs
	runner := l.table.jobRunner()
	if runner == nil || d.hasEnded {
		return false
	}
	if d.until.IsZero() {
		d.until = now.Add(jobDrainTime)
	}
	if g.cordoned && d.idle == nil { // any earlier, and a key that moves could come back
		d.idle = runner.Drain()
	}
	select {
	case <-d.idle:
		d.hasEnded = true
	default:
		n := l.table.size()
		isLate := !now.Before(d.until) || g.isDeadlineNear(now, pacing(n, l.m.config.LeaveRate))
		isLosingLease := l.incarnation.Remaining() <= l.ttl/2 // the rest is for the saves and the releases
		d.hasEnded = n == 0 || isLate || isLosingLease || l.isLingerInterrupted()
	}
	return !d.hasEnded
}
