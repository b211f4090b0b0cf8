package leader

import (
	"cmp"
	"container/list"
	"iter"
	"slices"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
)

// orderBook holds the orders that members have not completed.
type orderBook struct {
	byID    map[placement.Identity]*pendingOrder
	byOwner map[placement.Incarnation]*memberOrders
}

// pendingOrder is a placement that its owner has to activate or stop.
type pendingOrder struct {
	Order
	owner   placement.Incarnation
	added   lease.Instant    // when the driver learned of the order
	started lease.Instant    // when the member reported that it had started it, or zero
	behind  bool             // the member already had as many orders as it runs concurrently
	failed  bool             // the leader is proposing its failure
	queue   *activationQueue // nil for a stop order
	offered bool             // it belongs to an offer whose commit the driver has not seen
	place   *list.Element
}

// memberOrders are the orders of one incarnation.
type memberOrders struct {
	// limits holds the concurrency of each kind. If it is empty, all kinds share one queue.
	limits        map[string]uint32
	reportsStarts bool
	queues        []*activationQueue
	byKind        map[string]*activationQueue // the shared queue has the empty key
	stops         list.List                   // of *pendingOrder, oldest first
}

// activationQueue holds the activations that share one concurrency limit on a member, and measures
// how fast the member completes them.
type activationQueue struct {
	limit    int
	orders   list.List     // of *pendingOrder, oldest first
	lastDone lease.Instant // when the member last completed one

	// Up to the time measured, the member spent busy on its last done activations. Both decay together.
	measured lease.Instant
	busy     time.Duration
	done     int
}

// samplesMax is how many activations the estimate of a member's speed covers before it decays.
const samplesMax = 4 * placement.ActivatingMax

func newOrderBook() orderBook {
	return orderBook{map[placement.Identity]*pendingOrder{}, map[placement.Incarnation]*memberOrders{}}
}

// member returns the orders of an incarnation, and creates the record if necessary.
func (b *orderBook) member(owner placement.Incarnation) *memberOrders {
	m := b.byOwner[owner]
	if m == nil {
		m = &memberOrders{byKind: map[string]*activationQueue{}}
		b.byOwner[owner] = m
	}
	return m
}

// add records an order for an identity that has none.
func (b *orderBook) add(owner placement.Incarnation, order Order, now lease.Instant) *pendingOrder {
	m, o := b.member(owner), &pendingOrder{Order: order, owner: owner, added: now}
	b.byID[order.Identity] = o
	if order.Stop {
		o.place = m.stops.PushBack(o)
	} else {
		m.enqueue(o, now)
	}
	return o
}

// enqueue appends an activation to the queue of its kind.
func (m *memberOrders) enqueue(o *pendingOrder, now lease.Instant) {
	kind := o.Identity.Kind
	if len(m.limits) == 0 {
		kind = ""
	}
	q := m.byKind[kind]
	if q == nil {
		q = &activationQueue{limit: cmp.Or(int(m.limits[kind]), placement.ActivatingMax)}
		m.byKind[kind], m.queues = q, append(m.queues, q)
	}
	q.measure(now)
	o.queue, o.behind = q, q.orders.Len() >= q.limit
	o.place = q.orders.PushBack(o)
}

// remove drops the order of an identity, if it has one.
func (b *orderBook) remove(id placement.Identity, now lease.Instant) {
	o := b.byID[id]
	if o == nil {
		return
	}
	delete(b.byID, id)
	q := o.queue
	if q == nil {
		b.byOwner[o.owner].stops.Remove(o.place)
		return
	}
	q.measure(now)
	q.orders.Remove(o.place)
	if !o.failed {
		q.done, q.lastDone = q.done+1, now
	}
}

// removeOwner drops all orders of an incarnation.
func (b *orderBook) removeOwner(owner placement.Incarnation) {
	for o := range b.of(owner) {
		delete(b.byID, o.Identity)
	}
	delete(b.byOwner, owner)
}

// of returns the orders of an incarnation. Those of each queue are in the order of placement.
func (b *orderBook) of(owner placement.Incarnation) iter.Seq[*pendingOrder] {
	if m := b.byOwner[owner]; m != nil {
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

// stopping returns how many placements an incarnation was asked to stop and has not released.
func (b *orderBook) stopping(owner placement.Incarnation) int {
	if m := b.byOwner[owner]; m != nil {
		return m.stops.Len()
	}
	return 0
}

func ordersIn(lists ...*list.List) iter.Seq[*pendingOrder] {
	return func(yield func(*pendingOrder) bool) {
		for _, l := range lists {
			for e := l.Front(); e != nil; e = e.Next() {
				if !yield(e.Value.(*pendingOrder)) {
					return
				}
			}
		}
	}
}

// deadline returns when an activation times out. It may wait for the timeout in the member's queue,
// and has that time again once it starts. If the member does not report starts, an activation that
// had to wait has both, for as long as the member completes others.
func (m *memberOrders) deadline(o *pendingOrder, timeout time.Duration) lease.Instant {
	switch {
	case o.started != 0:
		return o.started.Add(timeout)
	case o.behind && !m.reportsStarts:
		return min(max(o.added, o.queue.lastDone), o.added.Add(timeout)).Add(timeout)
	}
	return o.added.Add(timeout)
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

// DescribeQueues records the concurrency of each of an incarnation's kinds, and whether it reports
// when it starts an activation. Call it before [Driver.Attach]. Only the first limits have an effect.
func (d *Driver) DescribeQueues(inc placement.Incarnation, limits map[string]uint32, reportsStarts bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if x := d.group.View().Incarnation(inc); x == nil || !x.State.Alive() {
		return
	}
	m := d.mu.orders.member(inc)
	m.reportsStarts = reportsStarts
	if len(m.limits) > 0 || len(limits) == 0 {
		return
	}
	// A new leader has orders for the member before the member has reconnected.
	activations, now := slices.Collect(ordersIn(m.activationLists()...)), d.config.Now()
	m.limits, m.queues = limits, nil
	clear(m.byKind)
	for _, o := range activations {
		m.enqueue(o, now)
	}
}

// Started records that an incarnation has started an activation.
func (d *Driver) Started(inc placement.Incarnation, id placement.Identity, epoch placement.Epoch) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if o := d.mu.orders.byID[id]; o != nil && o.owner == inc && o.Epoch == epoch && o.started == 0 {
		o.started = d.config.Now()
	}
}

// OldestPending returns how long the oldest pending placement has waited for its current candidate
// to confirm, or zero if there is none. A wait that began before the tenure counts from the start of
// the tenure.
func (d *Driver) OldestPending() (age time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.config.Now()
	for _, m := range d.mu.orders.byOwner {
		for _, l := range m.activationLists() {
			age = max(age, now.Sub(l.Front().Value.(*pendingOrder).added))
		}
	}
	return age
}
