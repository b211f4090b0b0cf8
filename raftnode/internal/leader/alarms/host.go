package alarms

import (
	"time"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/orders"
	"github.com/berth/berth/raftnode/lease"
)

const (
	// openMax is how many orders of one kind may be open on a member.
	openMax = 64
	// hungMax is how many of those may repeat a call that has hung: it failed after hangTime or more.
	hungMax, hangTime = openMax * 3 / 4, time.Second
	// queueMax is how many more may wait for their turn. A later scan finds the others again.
	queueMax = 1024
	// wakeAhead is how long a woken identity should wait for its turn at most. After a longer wait, its
	// owner may have passivated it.
	wakeAhead = 400 * time.Millisecond
)

// host holds the orders of one kind for one connected member.
type host struct {
	session *orders.Session
	open    map[placement.Identity]openOrder
	queue   []placement.Identity
	hung    []placement.Identity        // the queue for repeats of calls that have hung
	queued  map[placement.Identity]bool // the elements of both queues

	callTime   time.Duration // moving average of how long an order is open; zero before the first result
	room       int           // how many identities the current step may wake for the member
	readmitted int           // how many of them have missed their turn before
}

// openOrder is an order whose result has not been reported.
type openOrder struct {
	epoch        placement.Epoch
	due          uint64
	opened, sent lease.Instant // when it was first and last sent
	repeat       bool          // of a call that has hung
}

func newHost(s *orders.Session) *host {
	return &host{session: s, open: map[placement.Identity]openOrder{}, queued: map[placement.Identity]bool{}}
}

// resetRoom lets a step wake as many identities as the member can call within wakeAhead. Only those
// that were woken use up the room, so that the alarms of active identities cannot starve the others.
func (h *host) resetRoom(attempts map[string]attempt) {
	room := openMax
	if h.callTime > 0 {
		room += int(min(openMax*wakeAhead/h.callTime, queueMax))
	}
	for id := range h.open {
		if attempts[id.Key].placed {
			room--
		}
	}
	for _, id := range h.queue {
		if attempts[id.Key].placed {
			room--
		}
	}
	h.room = max(0, min(room, queueMax-len(h.queue)))
	h.readmitted = 0
}

// recordCall records how long an order was open.
func (h *host) recordCall(took time.Duration) {
	if h.callTime > 0 {
		took = (15*h.callTime + took) / 16
	}
	h.callTime = max(took, 1)
}

// enqueue adds an identity, unless the host has it or its queue is full.
func (h *host) enqueue(id placement.Identity, hasHung bool) {
	queue := &h.queue
	if hasHung {
		queue = &h.hung
	}
	if _, open := h.open[id]; open || h.queued[id] || len(*queue) == queueMax {
		return
	}
	*queue = append(*queue, id)
	h.queued[id] = true
}

// refill sends the queued orders that the member has room for, and drops those that are outdated.
func (h *host) refill(m moment) {
	for len(h.open) < openMax {
		queue, repeat := &h.queue, len(h.hung) > 0 && h.openRepeats() < hungMax
		if repeat {
			queue = &h.hung
		} else if len(h.queue) == 0 {
			return
		}
		id := (*queue)[0]
		*queue = (*queue)[1:]
		delete(h.queued, id)
		e, _ := m.view.Lookup(id)
		if a, due := m.dueAlarm(id); due && callable(e) && e.Owner == h.session.Incarnation {
			h.send(id, openOrder{epoch: e.Epoch, due: a.Due, opened: m.now, sent: m.now, repeat: repeat})
		}
	}
}

func (h *host) openRepeats() (n int) {
	for _, o := range h.open {
		if o.repeat {
			n++
		}
	}
	return n
}

func (h *host) send(id placement.Identity, o openOrder) {
	h.open[id] = o
	h.session.Send(orders.Order{Identity: id, Epoch: o.epoch, Action: orders.Alarm})
}

// callable reports whether the owner of a placement may get an order.
func callable(e placement.Entry) bool { return e.Phase == placement.Settled && !e.Draining }
