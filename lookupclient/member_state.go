package lookupclient

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// onLeaseExpired ends the incarnation after its lease has expired locally, and rejoins.
func (l *memberLoop) onLeaseExpired() {
	l.fenced = nil
	if l.incarnation == nil || l.m.ctx.Err() != nil {
		return
	}
	id, held := l.incarnation.Incarnation(), l.table.held
	l.endIncarnation(ErrLeaseLost)
	l.onLeaseLost(id)
	l.m.client.conn.config.Logger.Warn("member lost its lease and is stopping all activations", "member", l.m.config.Name, "incarnation", id, "held", held)
	l.closeStream()
	l.connect()
}

// handleGone ends the incarnation after the cluster has reported it as gone.
func (l *memberLoop) handleGone() {
	if l.incarnation == nil {
		return
	}
	id, expected := l.incarnation.Incarnation(), l.leaving != nil
	l.endIncarnation(ErrLeaseLost)
	if !expected {
		l.onLeaseLost(id)
	}
}

// endIncarnation ends the incarnation and discards its state.
func (l *memberLoop) endIncarnation(cause error) {
	l.incarnation.End(cause)
	l.endLinger()
	if x := l.leaving; x != nil {
		x.queue, x.unreleased = nil, append(x.unreleased, l.table.unreleased()...)
	}
	l.incarnation, l.fenced, l.drained = nil, nil, false
	l.table.endIncarnation(cause)
}

// onLeaseLost notifies the application that inc has ended without a Leave, and stops the member
// if it must not rejoin.
func (l *memberLoop) onLeaseLost(inc placement.Incarnation) {
	l.lost, l.previous = l.lost+1, inc
	l.publish()
	if l.m.config.NoRejoin && l.leaving == nil {
		l.m.cancel(ErrLeaseLost)
	}
	if notify := l.m.config.OnLeaseLost; notify != nil {
		go notify() // not one of the member's tasks, so that it may call Close
	}
}

// endIncarnation discards the state of the incarnation. Activations with a running callback become
// orphans: this process does not activate their identities again until the callback returns.
func (t *activationTable) endIncarnation(cause error) {
	t.incarnation = nil
	ended := t.activations
	t.mu.Lock()
	t.activations = map[placement.Identity]*Activation{}
	t.mu.Unlock()
	clear(t.deferred)
	for _, a := range ended {
		a.endSpan(cause)
		t.orphan(a, cause)
	}
	for id := range t.waiters {
		t.notifyWaiters(id, activationResult{err: cause})
	}
	t.reports.Clear()
	t.held = 0
}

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

// endLinger makes a lingering member stop everything. It does nothing for any other member.
func (l *memberLoop) endLinger() {
	if g := l.lingering; g != nil {
		l.lingering, l.leaving, l.table.leaving = nil, g.leave, true
		l.leaving.enqueue(slices.Collect(maps.Values(l.table.activations)), l.m.config.Now()) // no activation starts from now on
	}
}

// close ends the incarnation and the stream immediately.
func (l *memberLoop) close() {
	l.endLinger()
	if l.leaving != nil {
		l.leaving.finish(context.Cause(l.m.ctx))
	}
	l.closeStream()
	l.watch.Stop()
	clear(l.table.waiters) // they see that the member has stopped
	if l.incarnation != nil {
		l.endIncarnation(context.Cause(l.m.ctx))
	}
	l.publish()
}

// awaitOrphans handles events until all activations of a closed member have stopped.
func (l *memberLoop) awaitOrphans(tick <-chan time.Time) {
	for len(l.table.orphans) > 0 {
		select {
		case f := <-l.m.events:
			f()
		case <-tick:
			l.table.checkStopWaits()
		}
	}
}

// DeclareStopped tells the cluster that nothing acts any longer for an earlier incarnation with
// this member's name, and waits until that incarnation has ended. Its identities are then free,
// without a wait for its lease. That saves the most after a crash of the process, and after an
// outage of the servers, when a new leader has to assume a full lease.
//
// It is always safe to pass [MemberState.Previous]: the member first waits for the callbacks of that
// incarnation. For an incarnation of another process, the caller must know that the process has
// exited, for example because it now holds the lock on a file in which that process recorded its
// [MemberState.Incarnation]. If the process is merely paused or partitioned, an identity can have
// two owners until the lease expires, and only the epoch protects a resource. The leader does not
// end an incarnation while it is connected.
//
// DeclareStopped returns nil if previous is zero or has ended already. It returns [ErrInvalid] if
// previous has another name or is not earlier than the current incarnation, [ErrPermissionDenied]
// if it belongs to another caller, and [ErrClosed] if the member has stopped. It waits until ctx is
// done if there is no leader, or the leader's version does not support this call.
func (m *Member) DeclareStopped(ctx context.Context, previous placement.Incarnation) error {
	if previous == 0 {
		return nil
	}
	d := &declaration{ctx: ctx, incarnation: previous, result: make(chan error, 1)}
	m.post(func() {
		m.loop.declarations = append(m.loop.declarations, d)
		m.loop.sendDeclarations()
	})
	select {
	case err := <-d.result:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-m.ctx.Done():
		return ErrClosed
	}
}

// declaration is a call of Member.DeclareStopped that waits for the leader.
type declaration struct {
	ctx         context.Context
	incarnation placement.Incarnation
	result      chan error
	nextSend    time.Time
}

// declareInterval is how often a declaration is repeated. It is shorter than leaderdial.ResendInterval,
// because the leader may notice a closed connection slightly after the first one arrives.
const declareInterval = 250 * time.Millisecond

// sendDeclarations sends the declarations that are due.
func (l *memberLoop) sendDeclarations() {
	l.declarations = slices.DeleteFunc(l.declarations, func(d *declaration) bool { return d.ctx.Err() != nil })
	for _, d := range l.declarations {
		if now := time.Now(); l.stream != nil && !now.Before(d.nextSend) && !l.table.mayStillRun(d.incarnation, l.ttl) {
			d.nextSend = now.Add(declareInterval)
			l.stream.Send(&apiv1.FromMember{Message: &apiv1.FromMember_DeclareStopped{DeclareStopped: &apiv1.DeclareStopped{Incarnation: uint64(d.incarnation)}}})
		}
	}
}

// mayStillRun reports whether a callback of an ended incarnation is running in this member, or was
// abandoned so recently that it may rely on that incarnation's lease.
func (t *activationTable) mayStillRun(inc placement.Incarnation, ttl time.Duration) bool {
	for _, a := range t.orphans {
		if a.scope.Lease.Incarnation() == inc {
			return true
		}
	}
	return time.Since(t.abandonedAt) < ttl
}

// handleDeclared handles the leader's response to a declaration.
func (l *memberLoop) handleDeclared(r *apiv1.DeclaredStopped) {
	var err error
	if r.Reason != "" {
		err = &Error{Reason: apiv1.Reason(r.Reason), Message: r.Message}
	}
	l.declarations = slices.DeleteFunc(l.declarations, func(d *declaration) bool {
		if uint64(d.incarnation) != r.Incarnation {
			return false
		}
		d.result <- err
		return true
	})
}
