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

// testInterval is the time between two tests of a working leader.
const testInterval = time.Second

// testTimeout is how long a leader may fail to respond or to commit. The extra second covers two
// retransmissions by TCP.
func (c *Config) testTimeout() time.Duration { return c.Election + time.Second }

// leaderTest is a follower's test of a leader whose heartbeats arrive. Those show little: they are
// small, and use connections that the leader has opened. The test writes nothing to the log.
type leaderTest struct {
	config Config
	// isSuspected reports whether the leader of term is already suspected, and needs no test.
	isSuspected func(term uint64) bool
	failure     atomic.Pointer[testFailure] // nil if the last test passed
	unreached   atomic.Uint64               // the term whose leader did not respond to the last test, for any reason
	failed      chan struct{}               // size one; signals a failure
	// used is the stall that the leader of usedTerm reported in the last test, if it passed. A stall and
	// calls that then hang share one timeout. Only run uses these fields.
	used     time.Duration
	usedTerm uint64
}

type testFailure struct {
	term uint64
	why  cause
}

// result returns why the leader of term has failed its last test, or "".
func (l *leaderTest) result(term uint64) cause {
	if f := l.failure.Load(); f != nil && f.term == term {
		return f.why
	}
	return ""
}

// run tests each leader until ctx ends.
func (l *leaderTest) run(ctx context.Context) {
	c := &l.config
	for wait := testInterval; ctxtime.Wait(ctx, wait); {
		wait = testInterval
		var why cause
		contact, current := c.Transport.Contact()
		if current && !l.isSuspected(contact.Term) && slices.Contains(c.Voters(), c.Server) {
			why, wait = l.test(ctx, contact)
		} else {
			l.unreached.Store(noTerm)
			l.used = 0
		}
		if why == "" {
			l.failure.Store(nil)
			continue
		}
		l.failure.Store(&testFailure{contact.Term, why})
		select {
		case l.failed <- struct{}{}:
		default:
		}
	}
}

// test returns why the leader has failed, or "", and the time until the next test.
func (l *leaderTest) test(ctx context.Context, contact rafttransport.Contact) (why cause, next time.Duration) {
	c, leader := &l.config, contact.Leader
	timeout := c.testTimeout()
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
	case err == nil && stalled < c.testTimeout():
		l.used, l.usedTerm = stalled, contact.Term
		return "", min(testInterval, c.testTimeout()-stalled)
	case err == nil:
		return stall, c.callTimeout()
	case !paused && l.reachesMajority(ctx, leader):
		return unreachable, 0
	}
	return "", 0
}

// call calls the leader until it responds or timeout expires.
func (l *leaderTest) call(ctx context.Context, leader string, timeout time.Duration) (stalled time.Duration, err error) {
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
func (l *leaderTest) reachesMajority(ctx context.Context, leader string) bool {
	c := &l.config
	ctx, cancel := context.WithTimeout(ctx, c.testTimeout())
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
