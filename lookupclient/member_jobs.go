package lookupclient

import (
	"time"

	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/internal/private"
)

// This file has the member's part in jobs and messages: the settings that package service provides, and the wait
// for running jobs during Leave. activation_jobs_stop.go has the other stops.

type memberConfigView = private.View[privateMemberConfig]

// privateMemberConfig has the methods of a [MemberConfig] that only package service and the agent may call.
type privateMemberConfig struct{ c *MemberConfig }

// For is for [private.Of].
func (privateMemberConfig) For(c *MemberConfig) privateMemberConfig { return privateMemberConfig{c} }

// JobStopTimeout returns the longest [Kind.StopTimeout] that is set for a kind with jobs, or zero.
func (p privateMemberConfig) JobStopTimeout() (longest time.Duration) {
	for _, k := range p.c.Kinds {
		if k.hasJobs() {
			longest = max(longest, k.StopTimeout)
		}
	}
	return longest
}

// SetPost lets the member send messages through post.
func (p privateMemberConfig) SetPost(post *keywork.Post) { p.c.post = post }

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
	idle     <-chan struct{} // closed once no attempt is running; nil until the wait begins
	hasEnded bool
}

// awaitsJobs reports whether Leave should keep waiting for running jobs. The first call begins that wait, and each
// later call advances it without blocking, because the loop must keep renewing the lease.
//
// The member serves all its keys meanwhile. If it stopped a key first, that key's requests could reach the next
// owner only after the key's jobs had finished.
func (l *memberLoop) awaitsJobs(now time.Time) bool {
	g, d := l.linger, &l.linger.jobs
	stopTime := l.table.jobStopTime()
	if stopTime == 0 || d.hasEnded {
		return false
	}
	if d.until.IsZero() {
		d.until, d.idle = now.Add(stopTime), l.m.work.Drain()
	}
	select {
	case <-d.idle:
		d.hasEnded = true
	default:
		n := l.table.size()
		isLate := !now.Before(d.until) || g.isDeadlineNear(now, pacing(n, l.m.config.LeaveRate))
		d.hasEnded = n == 0 || isLate || l.isLosingLease() || l.isLingerInterrupted()
	}
	return !d.hasEnded
}
