package alarms

import (
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/orders"
	"github.com/berth/berth/raftnode/lease"
)

const (
	// openMax is how many orders of one kind may be open on a member.
	openMax = 64
	// queueMax is how many more may wait for their turn. A later scan finds the others again.
	queueMax = 1024
)

// host holds the orders of one kind for one connected member.
type host struct {
	session *orders.Session
	open    map[placement.Identity]openOrder
	queue   []placement.Identity
	queued  map[placement.Identity]bool // the elements of queue
}

// openOrder is an order whose result has not been reported.
type openOrder struct {
	epoch placement.Epoch
	due   uint64
	sent  lease.Instant
}

func newHost(s *orders.Session) *host {
	return &host{session: s, open: map[placement.Identity]openOrder{}, queued: map[placement.Identity]bool{}}
}

// enqueue adds an identity, unless the host has it or the queue is full.
func (h *host) enqueue(id placement.Identity) {
	if _, open := h.open[id]; open || h.queued[id] || len(h.queue) == queueMax {
		return
	}
	h.queue = append(h.queue, id)
	h.queued[id] = true
}

// refill sends the queued orders that the member has room for, and drops those that are outdated.
func (h *host) refill(m moment) {
	for len(h.open) < openMax && len(h.queue) > 0 {
		id := h.queue[0]
		h.queue = h.queue[1:]
		delete(h.queued, id)
		e, _ := m.view.Lookup(id)
		if a, due := m.dueAlarm(id); due && callable(e) && e.Owner == h.session.Incarnation {
			h.send(id, openOrder{e.Epoch, a.Due, m.now})
		}
	}
}

func (h *host) send(id placement.Identity, o openOrder) {
	h.open[id] = o
	h.session.Send(orders.Order{Identity: id, Epoch: o.epoch, Action: orders.Alarm})
}

// callable reports whether the owner of a placement may get an order.
func callable(e placement.Entry) bool { return e.Phase == placement.Settled && !e.Draining }
