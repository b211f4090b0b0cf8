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
//
// A member runs a limited number of activations of each kind concurrently, in the order in which it
// received them. The book mirrors those queues, so the leader knows when a member starts an
// activation, and how long a new one would wait. A member reports only the exceptions.
type orderBook struct {
	byID    map[placement.Identity]*pendingOrder
	byOwner map[placement.Incarnation]*memberOrders
}

// pendingOrder is a placement that its owner has to activate or stop.
type pendingOrder struct {
	Order
	owner placement.Incarnation
	added lease.Instant // when the driver learned of the order
	// since is when the order entered its current list: when it was added, or when the member
	// started it.
	since  lease.Instant
	failed bool             // the leader is proposing its failure
	queue  *activationQueue // nil for a stop order
	list   *list.List
	place  *list.Element
}

// memberOrders are the orders of one incarnation.
type memberOrders struct {
	// limits holds the concurrency of each kind. If it is empty, all kinds share one queue.
	limits map[string]uint32
	queues []*activationQueue
	byKind map[string]*activationQueue // the shared queue has the empty key
	stops  list.List                   // of *pendingOrder, oldest first
}

// activationQueue mirrors one queue of a member. Each list holds *pendingOrder, oldest first.
type activationQueue struct {
	limit    int
	started  list.List // activations that the member is running
	overflow list.List // activations that it is running beyond the limit
	waiting  list.List

	// The member spent busy on its last done activations. Both decay together.
	busy time.Duration
	done int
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
func (b *orderBook) add(owner placement.Incarnation, order Order, now lease.Instant) {
	m, o := b.member(owner), &pendingOrder{Order: order, owner: owner, added: now}
	b.byID[order.Identity] = o
	if order.Stop {
		o.enter(&m.stops, now)
	} else {
		m.enqueue(o, now)
	}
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
	if o.queue = q; q.started.Len() < q.limit {
		o.enter(&q.started, now)
	} else {
		o.enter(&q.waiting, now)
	}
}

func (o *pendingOrder) enter(l *list.List, now lease.Instant) {
	o.list, o.place, o.since = l, l.PushBack(o), now
}

// queued reports whether the order is an activation that the member has not started.
func (o *pendingOrder) queued() bool { return o.queue != nil && o.list == &o.queue.waiting }

// leave takes the order out of its list. If that frees a slot, the member starts the next activation
// in the queue.
func (o *pendingOrder) leave(now lease.Instant) {
	o.list.Remove(o.place)
	q := o.queue
	if q == nil || o.list != &q.started {
		return
	}
	q.busy += now.Sub(o.since)
	if e := q.waiting.Front(); e != nil {
		q.waiting.Remove(e).(*pendingOrder).enter(&q.started, now)
	}
}

// remove drops the order of an identity, if it has one.
func (b *orderBook) remove(id placement.Identity, now lease.Instant) {
	o := b.byID[id]
	if o == nil {
		return
	}
	delete(b.byID, id)
	if q := o.queue; q != nil && !o.failed && o.list != &q.overflow {
		q.done++
	}
	o.leave(now)
}

// removeOwner drops all orders of an incarnation.
func (b *orderBook) removeOwner(owner placement.Incarnation) {
	for o := range b.of(owner) {
		delete(b.byID, o.Identity)
	}
	delete(b.byOwner, owner)
}

// of returns the orders of an incarnation. The activations of each queue are in the order in which
// the member is to start them.
func (b *orderBook) of(owner placement.Incarnation) iter.Seq[*pendingOrder] {
	if m := b.byOwner[owner]; m != nil {
		return ordersIn(append(m.activationLists(), &m.stops)...)
	}
	return ordersIn()
}

// activationLists returns the lists of all queues that hold activations.
func (m *memberOrders) activationLists() (lists []*list.List) {
	for _, q := range m.queues {
		if q.started.Len()+q.overflow.Len() > 0 {
			lists = append(lists, &q.started, &q.overflow, &q.waiting)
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

// timePerActivation estimates how long the member takes for one activation. It must be running at
// least one. Those count with their time so far, so the estimate grows while the member is stalled.
func (q *activationQueue) timePerActivation(now lease.Instant) time.Duration {
	busy := q.busy
	for o := range ordersIn(&q.started) {
		busy += now.Sub(o.since)
	}
	return busy / time.Duration(q.done+q.started.Len())
}

// decay reduces the weight of older activations in the estimate of the member's speed.
func (q *activationQueue) decay() {
	if q.done > min(samplesMax, 4*q.limit) {
		q.busy, q.done = q.busy/2, q.done/2
	}
}

// SetActivationLimits records that an incarnation has one activation queue for each kind, with the
// given concurrency. Call it before [Driver.Attach]. Only the first call with limits has an effect.
func (d *Driver) SetActivationLimits(inc placement.Incarnation, limits map[string]uint32) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if x := d.group.View().Incarnation(inc); x == nil || !x.State.Alive() || len(limits) == 0 {
		return
	}
	m := d.mu.orders.member(inc)
	if len(m.limits) > 0 {
		return
	}
	// A new leader has orders for the member before the member has reconnected.
	activations, now := slices.Collect(ordersIn(m.activationLists()...)), d.config.Now()
	m.limits, m.queues = limits, nil
	clear(m.byKind)
	for _, o := range activations {
		since, queued := o.since, o.queued()
		if m.enqueue(o, now); o.queued() == queued {
			o.since = since
		}
	}
}

// Overflowed records that an incarnation has started an activation beyond its limit.
func (d *Driver) Overflowed(inc placement.Incarnation, id placement.Identity, epoch placement.Epoch) {
	d.mu.Lock()
	defer d.mu.Unlock()
	o := d.mu.orders.byID[id]
	if o == nil || o.owner != inc || o.Epoch != epoch || o.Stop || o.list == &o.queue.overflow {
		return
	}
	now := d.config.Now()
	o.leave(now)
	o.enter(&o.queue.overflow, now)
}
