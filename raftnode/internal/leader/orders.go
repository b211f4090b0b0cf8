package leader

import (
	"container/list"
	"iter"
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
)

// orderBook holds the orders that members have not completed.
//
// A member runs placement.ActivatingMax activations concurrently, in the order in which it
// received them. The book mirrors that queue, so the leader knows when a member starts an
// activation, and how long a new one would wait, without any message from the member.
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
	failed bool // the leader is proposing its failure
	list   *list.List
	place  *list.Element
}

// memberOrders are the orders of one incarnation. Each list holds *pendingOrder, oldest first.
type memberOrders struct {
	started list.List // activations that the member is running
	waiting list.List // activations in the member's queue
	stops   list.List

	// The member spent busy on its last done activations. Both decay together.
	busy time.Duration
	done int
}

// samplesMax is how many activations the estimate of a member's speed covers before it decays.
const samplesMax = 4 * placement.ActivatingMax

func newOrderBook() orderBook {
	return orderBook{map[placement.Identity]*pendingOrder{}, map[placement.Incarnation]*memberOrders{}}
}

// add records an order for an identity that has none.
func (b *orderBook) add(owner placement.Incarnation, order Order, now lease.Instant) {
	m := b.byOwner[owner]
	if m == nil {
		m = &memberOrders{}
		b.byOwner[owner] = m
	}
	o := &pendingOrder{Order: order, owner: owner, added: now}
	b.byID[order.Identity] = o
	switch {
	case order.Stop:
		o.enter(&m.stops, now)
	case m.started.Len() < placement.ActivatingMax:
		o.enter(&m.started, now)
	default:
		o.enter(&m.waiting, now)
	}
}

func (o *pendingOrder) enter(l *list.List, now lease.Instant) {
	o.list, o.place, o.since = l, l.PushBack(o), now
}

// remove drops the order of an identity, if it has one. If the member was running that activation,
// it starts the next one in its queue.
func (b *orderBook) remove(id placement.Identity, now lease.Instant) {
	o := b.byID[id]
	if o == nil {
		return
	}
	delete(b.byID, id)
	o.list.Remove(o.place)
	m := b.byOwner[o.owner]
	if !o.Stop && !o.failed {
		m.done++
	}
	if o.list != &m.started {
		return
	}
	m.busy += now.Sub(o.since)
	if e := m.waiting.Front(); e != nil {
		m.waiting.Remove(e).(*pendingOrder).enter(&m.started, now)
	}
}

// removeOwner drops all orders of an incarnation.
func (b *orderBook) removeOwner(owner placement.Incarnation) {
	for o := range b.of(owner) {
		delete(b.byID, o.Identity)
	}
	delete(b.byOwner, owner)
}

// of returns the orders of an incarnation. The activations are in the order in which the member
// is to start them.
func (b *orderBook) of(owner placement.Incarnation) iter.Seq[*pendingOrder] {
	if m := b.byOwner[owner]; m != nil {
		return ordersIn(&m.started, &m.waiting, &m.stops)
	}
	return ordersIn()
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
func (m *memberOrders) timePerActivation(now lease.Instant) time.Duration {
	busy := m.busy
	for o := range ordersIn(&m.started) {
		busy += now.Sub(o.since)
	}
	return busy / time.Duration(m.done+m.started.Len())
}

// decay reduces the weight of older activations in the estimate of the member's speed.
func (m *memberOrders) decay() {
	if m.done > samplesMax {
		m.busy, m.done = m.busy/2, m.done/2
	}
}
