package leader

import (
	"context"
	"slices"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// trialWaitMax is how long a suspect waits for its turn. After that it is activated in company: two
// ordinary deaths in quick succession must not hold up the recovery for longer.
const trialWaitMax = 4 * time.Second

// failureDiedThere sends a suspect on to the next candidate. A member that keeps dying for its own
// reasons would otherwise get its identities blocked.
var failureDiedThere = placement.Failure{Code: placement.FailureRefused, Text: "it died with this identity before"}

// trial is the activation of a suspect, apart from all other suspects on its member.
type trial struct {
	order  Order
	lasts  time.Duration // after it has settled; zero if the suspect died before that
	queued lease.Instant
	divert bool // it waits for the next candidate instead of its turn
}

// trialQueue holds the trials of one member.
type trialQueue struct {
	current recentActivation // its epoch is zero if there is none, and its time until it settles
	lasts   time.Duration    // of current
	waiting []trial
}

// holdsOrderLocked reports whether an order is for a suspect that must be activated alone. If so,
// the order is sent when its turn comes.
func (d *Driver) holdsOrderLocked(order Order, owner placement.Incarnation, now lease.Instant) bool {
	s := d.deaths.suspects[order.Identity]
	if order.Stop || s.deaths < deathsAlone || s.crowd {
		return false
	}
	q := d.trials[owner]
	if q == nil {
		q = &trialQueue{}
		d.trials[owner] = q
	}
	t, at := trial{order: order, queued: now}, 0 // short trials go first
	if s.age != starting {
		// Twice the tolerance, so that a late death is not blamed on the next suspect.
		t.lasts, at = s.age+2*s.tolerance(), len(q.waiting)
	}
	v := d.group.View()
	if e, m := v.Lookup(order.Identity); m != nil && m.ID == s.member && e.Attempt == 0 && hasNextCandidate(v, order.Identity, m) {
		t.divert = true
		d.diverted = append(d.diverted, order)
	}
	q.waiting = slices.Insert(q.waiting, at, t)
	d.advanceTrialsLocked(owner, q, now)
	return true
}

// hasNextCandidate reports whether id gets another owner if its first candidate fails.
func hasNextCandidate(v *snapshot.View, id placement.Identity, first *placement.Member) bool {
	settings := v.KindSettings(id.Kind)
	q := placement.Query{
		KindCapacity: settings.MemberCapacity,
		Load:         func(m *placement.Member) uint32 { return v.Owned(m.Incarnation) },
		KindLoad:     func(m *placement.Member) uint32 { return v.MemberKindLoad(m.Incarnation, id.Kind) },
	}
	return settings.Attempts > 1 && slices.ContainsFunc(v.Eligible(nil, id.Kind), func(m *placement.Member) bool {
		return m.ID != first.ID && m.Health(id.Kind) == placement.Healthy && !q.Full(m)
	})
}

// observeTrialLocked starts the clock of a trial whose suspect has settled.
func (d *Driver) observeTrialLocked(c *fsm.Change, now lease.Instant) {
	q := d.trials[c.Before.Owner]
	if q == nil || q.current.epoch != c.Before.Epoch {
		return
	}
	if c.Cause == fsm.CauseConfirm {
		q.current.settled = now
	}
	d.advanceTrialsLocked(c.Before.Owner, q, now)
}

// advanceTrialsLocked ends a member's trial if it is over, and sends the orders that are due.
func (d *Driver) advanceTrialsLocked(owner placement.Incarnation, q *trialQueue, now lease.Instant) {
	v := d.group.View()
	if e, _ := v.Lookup(q.current.id); e.Epoch != q.current.epoch || q.current.settled != 0 && now.Sub(q.current.settled) >= q.lasts {
		q.current = recentActivation{}
	}
	q.waiting = slices.DeleteFunc(q.waiting, func(t trial) bool {
		idle := q.current.epoch == 0
		if (t.divert || !idle) && now.Sub(t.queued) < trialWaitMax {
			return false
		}
		id := t.order.Identity
		if e, _ := v.Lookup(id); e.Epoch == t.order.Epoch && e.Phase == placement.Pending && d.mu.orders.byID[id] == nil {
			if idle {
				q.current, q.lasts = recentActivation{id: id, epoch: e.Epoch}, t.lasts
			}
			d.sendOrderLocked(t.order, owner, now)
		}
		return true
	})
	if q.current.epoch == 0 && len(q.waiting) == 0 {
		delete(d.trials, owner)
	}
}

// trialStep advances all trials, and passes diverted suspects to their next candidates. If that
// fails, they are activated after trialWaitMax.
func (d *Driver) trialStep(ctx context.Context, now lease.Instant) {
	d.mu.Lock()
	for owner, q := range d.trials {
		d.advanceTrialsLocked(owner, q, now)
	}
	diverted := d.diverted
	d.diverted = nil
	d.mu.Unlock()
	for part := range slices.Chunk(diverted, placement.BatchCommandsMax) {
		d.tasks.Go(func() {
			_, _ = proposeEach(ctx, d.group, part, func(o Order) fsm.Body {
				return &fsm.Fail{Identity: o.Identity, Epoch: o.Epoch, Failure: failureDiedThere}
			})
		})
	}
}
