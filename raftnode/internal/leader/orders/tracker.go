package orders

import (
	"cmp"
	"container/list"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
)

// Tracker holds the orders that members have not completed, at most one for each identity. It is not
// safe for concurrent use.
type Tracker struct {
	byID    map[placement.Identity]*Pending
	byOwner map[placement.Incarnation]*memberOrders
	waiting list.List // of *Pending that have a Wait, oldest first
}

// Pending is a placement that its owner has to activate or stop.
type Pending struct {
	Order
	Owner   placement.Incarnation
	Failed  bool          // the leader is proposing its failure
	Offered bool          // it belongs to an offer whose commit the driver has not seen
	Wait    Wait          // why it has not been sent, or zero
	Until   lease.Instant // when the wait ends

	added   lease.Instant // when the driver learned of the order
	started lease.Instant // when the member reported that it had started it, or zero
	behind  bool          // the member already had as many orders as it runs concurrently
	retry   bool          // its placement has timed out on another member
	member  *memberOrders
	queue   *activationQueue // nil for a stop order, and for one that waits
	place   *list.Element
}

// memberOrders are the orders of one incarnation.
type memberOrders struct {
	// limits holds the concurrency of each kind. If it is empty, all kinds share one queue.
	limits        map[string]uint32
	reportsStarts bool
	queues        []*activationQueue
	byKind        map[string]*activationQueue // the shared queue has the empty key
	stops         list.List                   // of *Pending, oldest first
}

// activationQueue holds the activations that share one concurrency limit on a member, and measures
// how fast the member completes them.
type activationQueue struct {
	limit    int
	retries  int           // orders that are retries
	orders   list.List     // of *Pending, oldest first
	lastDone lease.Instant // when the member last completed one

	// Up to the time measured, the member spent busy on its last done activations. Both decay together.
	measured lease.Instant
	busy     time.Duration
	done     int
}

// samplesMax is how many activations the estimate of a member's speed covers before it decays.
const samplesMax = 4 * placement.ActivatingMax

// NewTracker returns an empty tracker.
func NewTracker() *Tracker {
	return &Tracker{byID: map[placement.Identity]*Pending{}, byOwner: map[placement.Incarnation]*memberOrders{}}
}

// member returns the orders of an incarnation, and creates the record if necessary.
func (tr *Tracker) member(owner placement.Incarnation) *memberOrders {
	m := tr.byOwner[owner]
	if m == nil {
		m = &memberOrders{byKind: map[string]*activationQueue{}}
		tr.byOwner[owner] = m
	}
	return m
}

// Get returns the order of an identity, or nil.
func (tr *Tracker) Get(id placement.Identity) *Pending { return tr.byID[id] }

// Len returns the number of orders.
func (tr *Tracker) Len() int { return len(tr.byID) }

// All returns the orders in any sequence. The caller may remove orders meanwhile.
func (tr *Tracker) All() iter.Seq2[placement.Identity, *Pending] { return maps.All(tr.byID) }

// Activations returns the orders to activate. Those of each queue are in the order of placement.
func (tr *Tracker) Activations() iter.Seq[*Pending] {
	var lists []*list.List
	for _, m := range tr.byOwner {
		lists = append(lists, m.activationLists()...)
	}
	return ordersIn(lists...)
}

// Add records an order for an identity that has none.
func (tr *Tracker) Add(owner placement.Incarnation, order Order, now lease.Instant) *Pending {
	m := tr.member(owner)
	o := &Pending{Order: order, Owner: owner, added: now, member: m}
	tr.byID[order.Identity] = o
	if order.Action == Stop {
		o.place = m.stops.PushBack(o)
	} else {
		m.enqueue(o, now)
	}
	return o
}

// queue returns the queue of a kind, and creates it if necessary.
func (m *memberOrders) queue(kind string) *activationQueue {
	if len(m.limits) == 0 {
		kind = ""
	}
	q := m.byKind[kind]
	if q == nil {
		q = &activationQueue{limit: cmp.Or(int(m.limits[kind]), placement.ActivatingMax)}
		m.byKind[kind], m.queues = q, append(m.queues, q)
	}
	return q
}

// enqueue appends an activation to the queue of its kind.
func (m *memberOrders) enqueue(o *Pending, now lease.Instant) {
	q := m.queue(o.Identity.Kind)
	if o.retry {
		q.retries++
	}
	q.measure(now)
	o.queue, o.behind = q, q.orders.Len() >= q.limit
	o.place = q.orders.PushBack(o)
}

// Remove drops the order of an identity, if it has one.
func (tr *Tracker) Remove(id placement.Identity, now lease.Instant) {
	o := tr.byID[id]
	if o == nil {
		return
	}
	delete(tr.byID, id)
	if o.Wait != 0 {
		tr.waiting.Remove(o.place)
		return
	}
	q := o.queue
	if q == nil {
		o.member.stops.Remove(o.place)
		return
	}
	q.measure(now)
	q.orders.Remove(o.place)
	if o.retry {
		q.retries--
	}
	if !o.Failed {
		q.done, q.lastDone = q.done+1, now
	}
}

// RemoveOwner drops all orders of an incarnation.
func (tr *Tracker) RemoveOwner(owner placement.Incarnation) {
	for o := range tr.Of(owner) {
		delete(tr.byID, o.Identity)
	}
	for _, o := range tr.Waiting() {
		if o.Owner == owner {
			tr.Remove(o.Identity, 0)
		}
	}
	delete(tr.byOwner, owner)
}

// Of returns the sent orders of an incarnation. Those of each queue are in the order of placement.
func (tr *Tracker) Of(owner placement.Incarnation) iter.Seq[*Pending] {
	if m := tr.byOwner[owner]; m != nil {
		return ordersIn(append(m.activationLists(), &m.stops)...)
	}
	return ordersIn()
}

// activationLists returns the lists of all queues that hold activations.
func (m *memberOrders) activationLists() (lists []*list.List) {
	for _, q := range m.queues {
		if q.orders.Len() > 0 {
			lists = append(lists, &q.orders)
		}
	}
	return lists
}

// Stopping returns how many placements an incarnation was asked to stop and has not released.
func (tr *Tracker) Stopping(owner placement.Incarnation) int {
	if m := tr.byOwner[owner]; m != nil {
		return m.stops.Len()
	}
	return 0
}

func ordersIn(lists ...*list.List) iter.Seq[*Pending] {
	return func(yield func(*Pending) bool) {
		for _, l := range lists {
			for e := l.Front(); e != nil; e = e.Next() {
				if !yield(e.Value.(*Pending)) {
					return
				}
			}
		}
	}
}

// Deadline returns when an activation times out. It may wait for the timeout in the member's queue,
// and has that time again once it starts. If the member does not report starts, an activation that
// had to wait has both, for as long as the member completes others.
func (o *Pending) Deadline(timeout time.Duration) lease.Instant {
	switch {
	case o.started != 0:
		return o.started.Add(timeout)
	case o.behind && !o.member.reportsStarts:
		return min(max(o.added, o.queue.lastDone), o.added.Add(timeout)).Add(timeout)
	}
	return o.added.Add(timeout)
}

// Queued reports whether an activation still waits in its member's queue. A missing report of its start
// shows that only if the member is responsive.
func (o *Pending) Queued(responsive bool) bool {
	wouldReport := o.member.reportsStarts && responsive
	return o.started == 0 && (o.behind || wouldReport)
}

// running returns how many activations the member can be working on.
func (q *activationQueue) running() int { return min(q.orders.Len(), q.limit) }

// measure adds the time since the last call to busy. Call it before the queue's length changes.
func (q *activationQueue) measure(now lease.Instant) {
	if now > q.measured {
		q.busy, q.measured = q.busy+time.Duration(q.running())*now.Sub(q.measured), now
	}
}

// timePerActivation estimates how long the member takes for one activation. The queue must not be
// empty. Running ones count with their time so far, so the estimate grows while the member is stalled.
func (q *activationQueue) timePerActivation(now lease.Instant) time.Duration {
	q.measure(now)
	return q.busy / time.Duration(q.done+q.running())
}

// decay reduces the weight of older activations in the estimate of the member's speed.
func (q *activationQueue) decay() {
	if q.done > min(samplesMax, 4*q.limit) {
		q.busy, q.done = q.busy/2, q.done/2
	}
}

// KeepOffered reports whether a change of id to the given epoch leaves the order of an offer in
// place. That holds for the offer's own commit, which makes the order an ordinary one, and for the
// changes before the offer, which the driver may handle late.
func (tr *Tracker) KeepOffered(id placement.Identity, epoch placement.Epoch) bool {
	o := tr.byID[id]
	if o == nil || !o.Offered || epoch > o.Epoch {
		return false
	}
	o.Offered = epoch != o.Epoch
	return true
}

// DescribeQueues records the concurrency of each of an incarnation's kinds, and whether it reports
// when it starts an activation. Only the first limits have an effect.
func (tr *Tracker) DescribeQueues(inc placement.Incarnation, limits map[string]uint32, reportsStarts bool, now lease.Instant) {
	m := tr.member(inc)
	m.reportsStarts = reportsStarts
	if len(m.limits) > 0 || len(limits) == 0 {
		return
	}
	// A new leader has orders for the member before the member has reconnected.
	activations := slices.Collect(ordersIn(m.activationLists()...))
	m.limits, m.queues = limits, nil
	clear(m.byKind)
	for _, o := range activations {
		m.enqueue(o, now)
	}
}

// Started records that an incarnation has started an activation.
func (tr *Tracker) Started(inc placement.Incarnation, id placement.Identity, epoch placement.Epoch, now lease.Instant) {
	if o := tr.byID[id]; o != nil && o.Owner == inc && o.Epoch == epoch && o.started == 0 {
		o.started = now
	}
}

// OldestActivation returns the age of the oldest order to activate, or zero if there is none.
func (tr *Tracker) OldestActivation(now lease.Instant) (age time.Duration) {
	for _, m := range tr.byOwner {
		for _, l := range m.activationLists() {
			age = max(age, now.Sub(l.Front().Value.(*Pending).added))
		}
	}
	return age
}
