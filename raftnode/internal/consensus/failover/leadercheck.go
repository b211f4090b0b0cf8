package failover

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/raftnode/internal/consensus/rafttransport"
)

// checkInterval is the time between two checks of a working leader.
const checkInterval = time.Second

// checkTimeout is how long a leader may fail to respond or to commit. The extra second covers two
// retransmissions by TCP.
func (c *Config) checkTimeout() time.Duration { return c.Election + time.Second }

// leaderCheck is a follower's check of a leader whose heartbeats arrive. Those show little: they are
// small, and use connections that the leader has opened. The check writes nothing to the log.
type leaderCheck struct {
	config Config
	// isSuspected reports whether the leader of term is already suspected, and needs no check.
	isSuspected func(term uint64) bool
	failure     atomic.Pointer[checkFailure] // nil if the last check passed
	unreached   atomic.Uint64                // the term whose leader did not respond to the last check, for any reason
	failed      chan struct{}                // size one; signals a failure
	// used is the stall that the leader of usedTerm reported in the last check, if it passed. A stall and
	// calls that then hang share one timeout. Only run uses these fields.
	used     time.Duration
	usedTerm uint64
}

type checkFailure struct {
	term uint64
	why  cause
}

// result returns why the leader of term has failed its last check, or "".
func (l *leaderCheck) result(term uint64) cause {
	if f := l.failure.Load(); f != nil && f.term == term {
		return f.why
	}
	return ""
}

// run checks each leader until ctx ends.
func (l *leaderCheck) run(ctx context.Context) {
	c := &l.config
	for wait := checkInterval; ctxtime.Wait(ctx, wait); {
		wait = checkInterval
		var why cause
		contact, current := c.Transport.Contact()
		if current && !l.isSuspected(contact.Term) && slices.Contains(c.Voters(), c.Server) {
			why, wait = l.check(ctx, contact)
		} else {
			l.unreached.Store(noTerm)
			l.used = 0
		}
		if why == "" {
			l.failure.Store(nil)
			continue
		}
		l.failure.Store(&checkFailure{contact.Term, why})
		select {
		case l.failed <- struct{}{}:
		default:
		}
	}
}

// check returns why the leader has failed, or "", and the time until the next check.
func (l *leaderCheck) check(ctx context.Context, contact rafttransport.Contact) (why cause, next time.Duration) {
	c, leader := &l.config, contact.Leader
	timeout := c.checkTimeout()
	if l.usedTerm == contact.Term {
		timeout = max(timeout-l.used, c.callTimeout())
	}
	l.used = 0
	begin := time.Now()
	stalled, err := l.call(ctx, leader, timeout)
	// If the timeout is late, this process was paused or starved, and the response may be unread.
	paused := time.Since(begin) > timeout+c.callTimeout()
	if err != nil && !paused {
		l.unreached.Store(contact.Term)
	} else {
		l.unreached.Store(noTerm)
	}
	switch {
	case err == nil && stalled < c.checkTimeout():
		l.used, l.usedTerm = stalled, contact.Term
		return "", min(checkInterval, c.checkTimeout()-stalled)
	case err == nil:
		return stall, c.callTimeout()
	case !paused && l.reachesMajority(ctx, leader):
		return unreachable, 0
	}
	return "", 0
}

// call calls the leader until it responds or timeout expires.
func (l *leaderCheck) call(ctx context.Context, leader string, timeout time.Duration) (stalled time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		stalled, err = l.config.Peers.TestLeader(ctx, leader)
		if err == nil || !ctxtime.Wait(ctx, l.config.callTimeout()) {
			return stalled, err
		}
	}
}

// reachesMajority reports whether this server and those that accept a new connection from it are a
// majority without the leader. Otherwise, as with expired certificates, each successor would fail too.
func (l *leaderCheck) reachesMajority(ctx context.Context, leader string) bool {
	c := &l.config
	ctx, cancel := context.WithTimeout(ctx, c.checkTimeout())
	defer cancel()
	voters := c.Voters()
	var missing atomic.Int64
	missing.Store(int64(majority(len(voters)) - 1))
	var dials sync.WaitGroup
	for _, server := range without(voters, c.Server, leader) {
		dials.Go(func() {
			if c.Peers.Accepts(ctx, server) && missing.Add(-1) == 0 {
				cancel()
			}
		})
	}
	dials.Wait()
	return missing.Load() <= 0
}
