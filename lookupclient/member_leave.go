package lookupclient

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/leaderdial"
	"github.com/berth/berth/placement"
)

// This file does the work of Member.Leave: lingerStep first, and then leaveStep.

// leaveStep advances a Leave after its linger, and reports whether the member has stopped.
func (l *memberLoop) leaveStep() bool {
	l.leave.stopMore = l.table.stops.stopSome()
	if l.table.hasReleasedAll() {
		l.leave.hasReleasedAll = true
	}
	canceled := l.leave.ctx.Err() != nil
	unfinished := l.state.isJoined() || l.table.hasOrphans()
	switch {
	case canceled && unfinished:
		l.finishLeave(l.leave.contextError(slices.Concat(l.table.remaining())))
	case l.state == memberExiting && l.connecting && !canceled:
		l.stopSearch.Store(true) // a Join may be in flight: wait for it, since its incarnation must leave too
	case !unfinished:
		l.finishLeave(l.leave.leaseError())
	case l.stream == nil:
		return false
	case l.state == memberDraining:
		drain := &apiv1.FromMember_Drain{Drain: &apiv1.Drain{Rate: l.m.config.LeaveRate}}
		l.stream.SendPeriodically("drain", l.m.config.Now(), &apiv1.FromMember{Message: drain})
	case l.table.hasReleasedAll() && !l.table.hasOrphans():
		leave := &apiv1.FromMember_Leave{Leave: &apiv1.Leave{}}
		l.stream.SendPeriodically("leave", l.m.config.Now(), &apiv1.FromMember{Message: leave})
	}
	return l.m.ctx.Err() != nil
}

// contextError returns the result of a Leave whose context is done before remaining have stopped.
func (x *leaveOp) contextError(remaining []placement.Identity) error {
	cause := context.Cause(x.ctx)
	if len(x.unreleased) > 0 {
		cause = fmt.Errorf("%w; %w", ErrLeaseLost, cause)
	}
	left := slices.Concat(remaining, x.unreleased)
	slices.SortFunc(left, placement.Identity.Compare)
	return &LeaveError{slices.Compact(left), cause}
}

// leaseError returns the result of a Leave whose incarnation has ended: an error if the lease
// expired before everything was released, and otherwise nil.
func (x *leaveOp) leaseError() error {
	if len(x.unreleased) == 0 {
		return nil
	}
	slices.SortFunc(x.unreleased, placement.Identity.Compare)
	return &LeaveError{slices.Compact(x.unreleased), ErrLeaseLost}
}

// leaveOp is the state of one call to Member.Leave.
type leaveOp struct {
	ctx    context.Context
	began  time.Time     // never changes
	active chan *leaveOp // receives the operation in progress: this one, or an earlier one
	done   chan struct{} // closed when the operation has finished
	err    error         // its result

	stopMore   <-chan struct{}      // ready if the loop should stop more activations without waiting for an event
	unreleased []placement.Identity // identities that were not released when the lease expired

	// hasReleasedAll indicates that the cluster has acknowledged the end of every activation. None can start
	// any more, so later reports only reject late orders and requests, and need no response.
	hasReleasedAll bool
}

func (x *leaveOp) finish(err error) {
	select {
	case <-x.done:
	default:
		x.err = err
		close(x.done)
	}
}

// LingerMax is the maximum of [MemberConfig.Linger].
const LingerMax = 24 * time.Hour

// EndLinger ends the wait of [MemberConfig.Linger] and any hand-over, so that Leave stops the remaining
// activations gracefully now. If Leave has not been called yet, it will not wait. EndLinger does not block.
func (m *Member) EndLinger() { m.endLingerRequested.Store(true) }

// linger is the first phase of a Leave, in which activations finish by themselves. The member's loop
// owns it.
type linger struct {
	until time.Time
	// stopBy is the latest time at which the last stop must begin for Leave to meet the deadline of
	// its context. It is zero without a deadline.
	stopBy    time.Time
	requested time.Time // when Cordon was first sent on stream
	stream    *leaderdial.Stream
	cordoned  bool // the cluster has acknowledged Cordon
	warned    bool
	jobs      jobDrain
}

func newLinger(x *leaveOp, limit time.Duration, kinds map[string]Kind) *linger {
	now := time.Now()
	g := &linger{until: now.Add(limit)}
	if deadline, ok := x.ctx.Deadline(); ok {
		var longestStop time.Duration
		for _, k := range kinds {
			longestStop = max(longestStop, k.StopTimeout+k.DeactivateTimeout) // for the handlers, and then for Deactivate
		}
		g.stopBy = deadline.Add(-min(longestStop, deadline.Sub(now)/2))
	}
	return g
}

// pacing returns how long n stops take at a LeaveRate.
func pacing(n int, rate uint32) time.Duration {
	if rate == 0 {
		return 0
	}
	return time.Duration(n) * time.Second / time.Duration(rate)
}

// isDeadlineNear reports whether the member must begin to stop its activations, if that takes so long.
func (g *linger) isDeadlineNear(now time.Time, takes time.Duration) bool {
	return !g.stopBy.IsZero() && !now.Add(takes).Before(g.stopBy)
}

func (l *memberLoop) isLingerInterrupted() bool {
	return l.leave.ctx.Err() != nil || l.m.endLingerRequested.Load()
}

// lingerStep ends the linger if it is time. Otherwise it requests the cordon, and stops always-on
// activations, which never finish by themselves.
func (l *memberLoop) lingerStep() {
	g, now := l.linger, time.Now()
	hasPassed := !now.Before(g.until)
	if hasPassed && l.awaitsJobs(now) {
		g.until = now // the hand-over's time begins afterwards
		l.requestCordon(now)
		return
	}
	if hasPassed && l.handOver != nil {
		l.handOverStep(now)
		return
	}
	n := l.table.size()
	if n == 0 || hasPassed || l.isLingerInterrupted() || g.isDeadlineNear(now, pacing(n, l.m.config.LeaveRate)) {
		l.endLinger()
		return
	}
	l.requestCordon(now)
	l.table.stops.stopSome()
}

// handOverStep replaces lingerStep once MemberConfig.Linger has passed. Always-on activations now wait
// for the end, so that the waves have LeaveRate to themselves.
func (l *memberLoop) handOverStep(now time.Time) {
	if l.handOver.step(now) {
		l.requestCordon(now)
	} else {
		l.endLinger()
	}
}

// requestCordon sends Cordon until a leader accepts it. An upgrade may be finalized meanwhile.
func (l *memberLoop) requestCordon(now time.Time) {
	g := l.linger
	if g.cordoned || l.stream == nil {
		return
	}
	if g.stream != l.stream {
		g.stream, g.requested = l.stream, now
	}
	l.stream.SendPeriodically("cordon", l.m.config.Now(), &apiv1.FromMember{Message: &apiv1.FromMember_Cordon{Cordon: &apiv1.Cordon{}}})
	if now.Sub(g.requested) >= 2*leaderdial.ResendInterval {
		l.warnNotCordoned("leader " + l.stream.Server + " does not respond to the request")
	}
}

// handleCordoned handles the leader's response to Cordon.
func (l *memberLoop) handleCordoned(c *apiv1.Cordoned) {
	switch {
	case l.state != memberLingering:
	case c.GetUnsupported() != "":
		l.warnNotCordoned(c.Unsupported)
	default:
		l.linger.cordoned = true
	}
}

func (l *memberLoop) warnNotCordoned(why string) {
	if l.linger.warned {
		return
	}
	l.linger.warned = true
	l.m.tasks.Go(func() { // a slow logger must not hold up the lease
		l.m.client.logger.Warn("lingering member is not cordoned, and rejects new placements itself",
			"member", l.m.config.Name, "error", why)
	})
}
