package lookupclient

import (
	"context"
	"slices"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file has the memberLoop methods that implement Member.Leave.

// beginLeave starts a Leave, unless one is already in progress. lingerStep and then leaveStep do the
// work.
func (l *memberLoop) beginLeave(x *leaveOp) {
	if !l.m.firstLeave.CompareAndSwap(nil, x) {
		x.active <- l.m.firstLeave.Load()
		return
	}
	x.active <- x
	l.lingering = newLinger(x, l.m.config.Linger, l.table.kinds)
}

// enqueue replaces the activations that Leave has yet to stop, and restarts the count of LeaveRate.
func (x *leaveOp) enqueue(list []*Activation, now time.Duration) {
	x.queue, x.start, x.stopped = list, now, 0
}

// stopsPerStep is how many activations Leave stops before the loop handles other events again, so
// that a member with millions of activations keeps renewing its lease.
const stopsPerStep = 1000

// stopSome stops as many activations as LeaveRate allows by now. The cluster knows the rate too,
// and sends its own stop orders within it. Each activation counts once, whichever side stops it
// first.
func (l *memberLoop) stopSome(x *leaveOp) {
	budget := len(l.table.activations)
	if rate := l.m.config.LeaveRate; rate != 0 {
		seconds, rest := (l.m.config.Now()-x.start)/time.Second, (l.m.config.Now()-x.start)%time.Second
		budget = int(int64(seconds)*int64(rate)+int64(rest)*int64(rate)/int64(time.Second)) - x.stopped
	}
	for n := min(budget, stopsPerStep); n > 0 && len(x.queue) > 0; {
		a := x.queue[0]
		x.queue[0], x.queue = nil, x.queue[1:]
		if l.table.isCurrent(a) && !a.stopRequested {
			l.table.scheduleStop(a, ErrLeaving)
			x.stopped++
			n--
		}
	}
	x.more = budget > stopsPerStep && len(x.queue) > 0
}

// leaveStep advances a Leave, and reports whether the member has stopped.
func (l *memberLoop) leaveStep() bool {
	l.stopSome(l.leaving)
	canceled := l.leaving.ctx.Err() != nil
	switch {
	case canceled && (l.incarnation != nil || len(l.table.orphans) > 0):
		l.finishLeave(&LeaveError{l.table.remaining(), context.Cause(l.leaving.ctx)})
	case l.incarnation == nil && l.connecting && !canceled:
		l.stopSearch.Store(true) // a Join may be in flight: wait for it, since its incarnation must leave too
	case l.incarnation == nil && len(l.table.orphans) == 0:
		l.finishLeave(l.leaving.leaseError()) // there is no incarnation left to leave
	case l.stream == nil:
		return false
	case !l.drained:
		l.stream.SendPeriodically("drain", l.m.config.Now(), &apiv1.FromMember{Message: &apiv1.FromMember_Drain{Drain: &apiv1.Drain{Rate: l.m.config.LeaveRate}}})
	case len(l.table.activations) == 0 && len(l.table.orphans) == 0 && l.table.reports.Len() == 0:
		l.stream.SendPeriodically("leave", l.m.config.Now(), &apiv1.FromMember{Message: &apiv1.FromMember_Leave{Leave: &apiv1.Leave{}}})
	}
	return l.m.ctx.Err() != nil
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

func (l *memberLoop) finishLeave(err error) {
	l.leaving.finish(err)
	l.m.cancel(ErrClosed)
}

// leaveOp is the state of one call to Member.Leave.
type leaveOp struct {
	ctx     context.Context
	began   time.Time     // never changes
	active  chan *leaveOp // receives the operation in progress: this one, or an earlier one
	done    chan struct{} // closed when the operation has finished
	err     error         // its result
	start   time.Duration // by the member's clock
	stopped int           // activations stopped so far, by the member or the cluster

	queue      []*Activation        // activations that Leave has yet to stop
	more       bool                 // the loop should stop more of them without waiting for an event
	unreleased []placement.Identity // identities that were not released when the lease expired
}

func (x *leaveOp) finish(err error) {
	select {
	case <-x.done:
	default:
		x.err = err
		close(x.done)
	}
}
