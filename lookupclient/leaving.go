package lookupclient

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// What the loop does to leave: everything stops, and is given back.

// beginLeave asks the cluster for no new activations and stops those that are there.
func (l *loop) beginLeave(x *leaving) {
	if l.leaving != nil {
		x.under <- l.leaving
		return
	}
	x.under <- x
	l.leaving, x.since = x, l.m.config.Now()
	x.queue = slices.Collect(maps.Values(l.activations)) // none starts from now on
	l.m.left.Store(x)
}

// stopsPerStep is how many activations Leave stops before the loop handles other events again, so
// that a member with millions of activations keeps renewing its lease.
const stopsPerStep = 1000

// stopSome stops what leaving may stop by now. The cluster is told of the rate too, and asks for no more by itself: whoever
// is first with one counts it.
func (l *loop) stopSome() {
	x, room := l.leaving, len(l.activations)
	if rate := l.m.config.LeaveRate; rate != 0 {
		seconds, rest := (l.m.config.Now()-x.since)/time.Second, (l.m.config.Now()-x.since)%time.Second
		room = int(int64(seconds)*int64(rate)+int64(rest)*int64(rate)/int64(time.Second)) - x.stopped
	}
	for n := min(room, stopsPerStep); n > 0 && len(x.queue) > 0; {
		a := x.queue[0]
		x.queue[0], x.queue = nil, x.queue[1:]
		if l.mine(a) && !a.stopped {
			l.stopActivation(a, ErrLeaving)
			x.stopped++
			n--
		}
	}
	x.more = room > stopsPerStep && len(x.queue) > 0
}

// unreleased returns the identities that the cluster may still attribute to this incarnation.
func (l *loop) unreleased() []placement.Identity {
	ids := slices.Collect(maps.Keys(l.activations))
	for p := range l.reports.open {
		ids = append(ids, p.Identity)
	}
	return ids
}

// left are the identities whose activations have not stopped, also of a life that has ended, or whose release the cluster has not answered.
func (l *loop) left() []placement.Identity {
	ids := slices.AppendSeq(l.unreleased(), maps.Keys(l.ghosts))
	slices.SortFunc(ids, placement.Identity.Compare)
	return slices.Compact(ids)
}

// leaveStep goes on with leaving. It says whether the member has ended.
func (l *loop) leaveStep() bool {
	l.stopSome()
	over := l.leaving.ctx.Err() != nil
	switch {
	case over && (l.life != nil || len(l.ghosts) > 0):
		l.finishLeave(&LeaveError{l.left(), context.Cause(l.leaving.ctx)})
	case l.life == nil && l.connecting && !over:
		l.m.enough.Store(true) // a server may be letting it join just now: that incarnation has to leave, too
	case l.life == nil && len(l.ghosts) == 0:
		l.finishLeave(l.leaving.leaseError()) // there is no incarnation left to leave
	case l.session == nil:
		return false
	case !l.drained:
		l.session.until("drain", l.m.config.Now(), &apiv1.FromMember{Message: &apiv1.FromMember_Drain{Drain: &apiv1.Drain{Rate: l.m.config.LeaveRate}}})
	case len(l.activations) == 0 && len(l.ghosts) == 0 && len(l.reports.open) == 0:
		l.session.until("leave", l.m.config.Now(), &apiv1.FromMember{Message: &apiv1.FromMember_Leave{Leave: &apiv1.Leave{}}})
	}
	return l.m.ctx.Err() != nil
}

// leaseError returns the result of a Leave whose incarnation has ended: an error if the lease
// expired before everything was released, and otherwise nil.
func (x *leaving) leaseError() error {
	if len(x.unreleased) == 0 {
		return nil
	}
	slices.SortFunc(x.unreleased, placement.Identity.Compare)
	return &LeaveError{slices.Compact(x.unreleased), ErrLeaseLost}
}

func (l *loop) finishLeave(err error) {
	l.leaving.finish(err)
	l.m.cancel(ErrClosed)
}
