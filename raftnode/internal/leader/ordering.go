package leader

import (
	"slices"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/orders"
	"github.com/berth/berth/raftnode/lease"
)

// This file connects the driver to package orders.

// needsOrder reports whether the owner of a placement has to activate or stop it.
func needsOrder(e placement.Entry) bool { return e.Phase == placement.Pending || e.Draining }

// reportedByOwner reports whether the owner itself has ended a placement, and so needs no stop order.
func reportedByOwner(c *fsm.Change) bool {
	if c.Cause == fsm.CauseRelease {
		return true
	}
	return c.Failed != nil && c.Failed.Code != placement.FailureTimeout && *c.Failed != failureNotAttempted
}

// orderLocked orders the owner of e to activate or stop it. The order for a suspect or a retry may
// have to wait.
func (d *Driver) orderLocked(id placement.Identity, e placement.Entry, now lease.Instant) {
	order := orders.For(id, e)
	if order.Action == orders.Activate {
		v := d.group.View()
		switch until, divert := d.mu.faults.deaths.Separate(v, id, e, now); {
		case until > now && divert:
			d.mu.orders.AddWaiting(e.Owner, order, orders.Diverted, until)
			return
		case until > now:
			d.mu.orders.AddWaiting(e.Owner, order, orders.Separated, until)
			return
		case e.Attempt > 0 && d.timedOutLocked(id):
			until = now.Add(d.config.confirmTimeout(v, id.Kind))
			d.sendIfReadyLocked(d.mu.orders.AddWaiting(e.Owner, order, orders.Retry, until), now)
			return
		}
	}
	d.sendLocked(d.mu.orders.Add(e.Owner, order, now))
}

// timedOutLocked reports whether the current placement of id has timed out on a member.
func (d *Driver) timedOutLocked(id placement.Identity) bool {
	return slices.ContainsFunc(d.mu.failures[id], func(f Failure) bool { return f.Code == placement.FailureTimeout })
}

// sendLocked sends an order if its owner is attached.
func (d *Driver) sendLocked(o *orders.Pending) {
	if s := d.mu.sessions[o.Owner]; s != nil {
		s.Send(o.Order)
	}
}

// sendIfReadyLocked sends a waiting order, unless it has to wait longer.
func (d *Driver) sendIfReadyLocked(o *orders.Pending, now lease.Instant) {
	if d.mu.orders.EndWait(o, now) {
		d.sendLocked(o)
	}
}

// passOnWaitingLocked returns at most limit commands, which pass waiting orders to their next candidates.
func (d *Driver) passOnWaitingLocked(now lease.Instant, limit int) (commands []fsm.Body) {
	for _, o := range d.mu.orders.Waiting() {
		switch {
		case len(commands) >= limit:
			return commands
		case o.Wait == orders.Diverted:
			o.Wait = orders.Separated
			commands = append(commands, &fsm.Fail{Identity: o.Identity, Epoch: o.Epoch, Failure: failureSetApart})
		case o.Wait == orders.Retry && now >= o.Until:
			if !o.Failed {
				d.failureLocked(o.Identity, o.Owner, failureNotAttempted)
			}
			o.Failed = true
			commands = append(commands, Refusal(o.Identity, o.Epoch))
		}
	}
	return commands
}

// cancelActivationLocked orders a candidate that was skipped to stop, so that it does not finish a
// useless activation.
func (d *Driver) cancelActivationLocked(id placement.Identity, owner placement.Incarnation, epoch placement.Epoch) {
	if s := d.mu.sessions[owner]; s != nil {
		s.Send(orders.Order{Identity: id, Epoch: epoch, Action: orders.Stop})
	}
}

// DescribeQueues is [orders.Tracker.DescribeQueues] for an incarnation that is alive. Call it before
// [Driver.Attach].
func (d *Driver) DescribeQueues(inc placement.Incarnation, limits map[string]uint32, reportsStarts bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if m := d.group.View().Incarnation(inc); m != nil && m.State.Alive() {
		d.mu.orders.DescribeQueues(inc, limits, reportsStarts, d.config.Now())
	}
}

// Started records that an incarnation has started an activation.
func (d *Driver) Started(inc placement.Incarnation, id placement.Identity, epoch placement.Epoch) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.orders.Started(inc, id, epoch, d.config.Now())
}

// OldestPending returns how long the oldest pending placement has waited for its current candidate
// to confirm, or zero if there is none. A wait that began before the tenure counts from the start of
// the tenure.
func (d *Driver) OldestPending() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.orders.OldestActivation(d.config.Now())
}

// Backlogs returns the queues of the members that are slow to activate a kind. The caller must not
// modify the map. Backlogs takes no lock.
func (d *Driver) Backlogs(kind string) map[placement.Incarnation]orders.Backlog {
	if byKind := d.backlogs.Load(); byKind != nil {
		return (*byKind)[kind]
	}
	return nil
}

// updateBacklogs computes what Backlogs returns.
func (d *Driver) updateBacklogs(now lease.Instant) {
	v := d.group.View()
	d.mu.Lock()
	defer d.mu.Unlock()
	byKind := d.mu.orders.Backlogs(now, func(kind string) time.Duration { return d.config.confirmTimeout(v, kind) })
	d.backlogs.Store(&byKind)
}

// Refusal returns the command that passes a pending placement from a saturated member to the next
// candidate. It counts neither as a crash nor against the member's health.
func Refusal(id placement.Identity, epoch placement.Epoch) *fsm.Fail {
	return &fsm.Fail{Identity: id, Epoch: epoch, Failure: failureNotAttempted}
}
