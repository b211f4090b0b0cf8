package leader

import (
	"slices"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/orders"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// A placement that has timed out on one member is likely to hang on the next. Such retries get only a
// share of each member's slots, and wait for them at the leader, so that first attempts pass them.

// waitingRetry is an order that waits for a slot.
type waitingRetry struct {
	orders.Order
	since   lease.Instant
	refused bool // it has waited for too long
}

// timedOutLocked reports whether the current placement of id has timed out on a member.
func (d *Driver) timedOutLocked(id placement.Identity) bool {
	return slices.ContainsFunc(d.mu.failures[id], func(f Failure) bool { return f.Code == placement.FailureTimeout })
}

// retryLocked sends the order for a retry, or lets it wait.
func (d *Driver) retryLocked(order orders.Order, owner placement.Incarnation, now lease.Instant) {
	if !d.sendRetryLocked(order, owner, now) {
		d.mu.faults.retries = append(d.mu.faults.retries, waitingRetry{Order: order, since: now})
	}
}

// sendRetryLocked reports whether the owner has a slot for a retry, and if so sends the order.
func (d *Driver) sendRetryLocked(order orders.Order, owner placement.Incarnation, now lease.Instant) bool {
	if !d.mu.orders.AddRetry(owner, order, now) {
		return false
	}
	if s := d.mu.sessions[owner]; s != nil {
		s.Send(order)
	}
	return true
}

// retryStepLocked sends the waiting retries that have a slot. It returns at most limit commands, which
// pass on those that have waited for as long as they may in a member's queue.
func (d *Driver) retryStepLocked(v *snapshot.View, now lease.Instant, limit int) (refusals []fsm.Body) {
	f := &d.mu.faults
	f.retries = slices.DeleteFunc(f.retries, func(r waitingRetry) bool {
		e, _ := v.Lookup(r.Identity)
		if e.Epoch != r.Epoch || e.Phase != placement.Pending || e.Draining || d.mu.orders.Get(r.Identity) != nil {
			return true
		}
		return !r.refused && d.sendRetryLocked(r.Order, e.Owner, now)
	})
	for i := range f.retries {
		r := &f.retries[i]
		if len(refusals) >= limit || now.Sub(r.since) < d.config.confirmTimeout(v, r.Identity.Kind) {
			continue
		}
		if e, _ := v.Lookup(r.Identity); !r.refused {
			d.failureLocked(r.Identity, e.Owner, failureNotAttempted)
		}
		r.refused = true
		refusals = append(refusals, Refusal(r.Identity, r.Epoch))
	}
	return refusals
}
