package lookupclient

import (
	"context"
	"slices"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file handles a lost lease, and what remains of the incarnation that held it.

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
