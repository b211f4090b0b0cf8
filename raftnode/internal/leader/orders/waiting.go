package orders

import (
	"slices"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
)

// Wait is why the leader has not sent an order to activate. Such an order is in no member's queue, so
// it has no deadline and adds to no backlog.
type Wait uint8

const (
	// Separated is a suspect that must not start together with others. It is sent when its wait ends.
	Separated Wait = iota + 1
	// Diverted is like Separated, but the leader first tries to pass it to the next candidate.
	Diverted
	// Retry has timed out on another member, and is likely to hang again. It waits for one of the
	// retries' slots, so that first attempts pass it. The leader refuses it when its wait ends.
	Retry
)

// slotsPerRetry limits the retries in a queue to a quarter of its slots.
const slotsPerRetry = 4

// AddWaiting is like [Tracker.Add], for an order that must not be sent before [Tracker.EndWait].
func (tr *Tracker) AddWaiting(owner placement.Incarnation, order Order, why Wait, until lease.Instant) *Pending {
	o := &Pending{Order: order, Owner: owner, Wait: why, Until: until, member: tr.member(owner)}
	o.place = tr.waiting.PushBack(o)
	tr.byID[order.Identity] = o
	return o
}

// Waiting returns the orders that wait, oldest first.
func (tr *Tracker) Waiting() []*Pending { return slices.Collect(ordersIn(&tr.waiting)) }

// EndWait reports whether a waiting order may be sent now, and if so moves it to its member's queue.
func (tr *Tracker) EndWait(o *Pending, now lease.Instant) bool {
	ready := now >= o.Until
	if o.Wait == Retry {
		q := o.member.queue(o.Identity.Kind)
		ready = !o.Failed && q.retries*slotsPerRetry < q.limit
	}
	if ready {
		tr.waiting.Remove(o.place)
		o.retry = o.Wait == Retry
		o.Wait, o.added = 0, now
		o.member.enqueue(o, now)
	}
	return ready
}
