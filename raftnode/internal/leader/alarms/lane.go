package alarms

import (
	"cmp"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/starter"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

const (
	// backoffMin and backoffMax bound the wait after a failed call. It doubles with each.
	backoffMin, backoffMax = 100 * time.Millisecond, starter.DelayMax
	// repeatAfter is how long an order is open before it is sent again.
	repeatAfter = 30 * time.Second
	// pruneMax is how many attempts of a kind one step checks for being obsolete.
	pruneMax = 256
)

// The failures that no member reports.
const (
	failureEnded     = "the activation ended before its callback returned"
	failureNotCalled = "the activation was refused, or ended without a result"
	failureNotLater  = "the callback returned a time that is not after the alarm's"
)

// lane delivers the alarms of one kind.
type lane struct {
	kind      string
	cursor    snapshot.AlarmPosition // the last alarm that was checked; zero at the start of a pass
	starter   *starter.Starter
	nextPrune lease.Instant // of the starter
	hosts     map[placement.Incarnation]*host
	attempts  map[string]attempt // by key
	failures  uint64
}

// attempt is the state of a due alarm that has needed a placement, or has failed.
type attempt struct {
	placed      bool   // the current attempt began with a placement
	failures    uint32 // in a row
	hung        bool   // the last call has hung
	lastFailure string
	retryAt     lease.Instant
	// queuedAt is the owner that was too busy for the order. If that owner passivates the identity, the
	// attempt has not failed: it is repeated when the owner has room.
	queuedAt placement.Incarnation
}

func newLane(kind string, c starter.Config) *lane {
	return &lane{kind: kind, starter: starter.New(c), hosts: map[placement.Incarnation]*host{}, attempts: map[string]attempt{}}
}

// review closes the orders that will get no report, repeats old ones, and discards obsolete state.
func (l *lane) review(m moment) {
	l.starter.Observe(m.view, m.now)
	for _, h := range l.hosts {
		for id, o := range h.open {
			e, _ := m.view.Lookup(id)
			switch a, exists := m.view.Alarm(id); {
			case !exists || a.Due > o.due: // its EndAlarm was applied
				delete(h.open, id)
				delete(l.attempts, id.Key)
			case e.Phase != placement.Settled || e.Epoch != o.epoch:
				delete(h.open, id)
				l.fail(m, id, o, failureEnded)
			case m.now.Sub(o.sent) >= repeatAfter:
				o.sent = m.now
				h.send(id, o)
			}
		}
		h.refill(m)
		h.resetRoom(l.attempts)
	}
	l.prune(m)
}

// prune discards the attempts of alarms that are no longer due. It checks a random sample.
func (l *lane) prune(m moment) {
	if m.now >= l.nextPrune {
		l.nextPrune = m.now.Add(starter.DelayReset)
		l.starter.Prune(m.view, m.now)
	}
	checked := 0
	for key := range l.attempts {
		if _, due := m.dueAlarm(placement.Identity{Kind: l.kind, Key: key}); !due {
			delete(l.attempts, key)
		}
		if checked++; checked == pruneMax {
			return
		}
	}
}

// scan continues the pass over the due alarms for at most n of them.
func (l *lane) scan(m moment, n int) {
	for at := range m.view.AlarmsAfter(l.kind, l.cursor) {
		if !m.reached(at.Due) {
			break
		}
		if n == 0 {
			return
		}
		n--
		l.cursor = at
		l.advance(m, placement.Identity{Kind: l.kind, Key: at.Key})
	}
	l.cursor = snapshot.AlarmPosition{}
}

// advance queues an identity with a due alarm for its order or for its placement.
func (l *lane) advance(m moment, id placement.Identity) {
	a := l.attempts[id.Key]
	if m.now < a.retryAt {
		return
	}
	switch e, _ := m.view.Lookup(id); {
	case callable(e):
		if h := l.hosts[e.Owner]; h != nil {
			h.enqueue(id, a.hung)
			h.refill(m)
			if _, sent := h.open[id]; a.placed && !sent {
				a.queuedAt = e.Owner
				l.attempts[id.Key] = a
			}
		}
	case e.Phase != placement.Absent:
	case l.hosts[a.queuedAt] != nil:
		if h := l.hosts[a.queuedAt]; h.readmitted < h.room && l.wake(m, id) {
			h.readmitted++
		}
	case a.placed:
		// The starter delays the next placement.
		l.attempts[id.Key] = attempt{failures: a.failures + 1, lastFailure: cmp.Or(a.lastFailure, failureNotCalled)}
		l.failures++
	default:
		l.wake(m, id)
	}
}

// wake passes an identity to the starter. It returns false if the identity is blocked, or if the
// keeper places it, with its hint.
func (l *lane) wake(m moment, id placement.Identity) bool {
	if _, kept := m.view.Kept(id); kept {
		return false
	}
	l.starter.Enqueue(m.view, id, m.now)
	_, blocked := m.view.Block(snapshot.Subject{Identity: id})
	return !blocked
}

// begin returns at most limit identities to place, and no more than the members have room for.
func (l *lane) begin(m moment, limit int) []placement.Identity {
	room := 0
	for _, h := range l.hosts {
		room += h.room
	}
	place := l.starter.BeginAtMost(m.view, m.now, min(limit, room, capacityRoom(m.view, l.kind)))
	for _, id := range place {
		a := l.attempts[id.Key]
		a.placed, a.queuedAt = true, 0
		l.attempts[id.Key] = a
	}
	return place
}

// observe handles the change of a placement, if begin has caused that placement.
func (l *lane) observe(m moment, c *fsm.Change) {
	switch a := l.attempts[c.Identity.Key]; {
	case !a.placed:
	case c.Failed != nil:
		a.lastFailure = c.Failed.String()
		l.attempts[c.Identity.Key] = a
	case c.Cause == fsm.CauseRelease && c.Before.Phase == placement.Pending:
		l.starter.Unknown(c.Identity)
	case callable(c.Entry):
		l.starter.Settled(c.Identity)
		l.advance(m, c.Identity)
	}
}

// finish implements [Dispatcher.Finish].
func (l *lane) finish(m moment, owner fsm.AlarmOwner, next uint64, failure string) {
	h, id := l.hosts[owner.Incarnation], owner.Identity
	if h == nil {
		return
	}
	o, open := h.open[id]
	if !open || o.epoch != owner.Epoch {
		return
	}
	delete(h.open, id)
	if !o.repeat {
		h.recordCall(m.now.Sub(o.sent))
	}
	switch {
	case failure != "":
		l.fail(m, id, o, failure)
	case next != 0 && next <= o.due:
		l.fail(m, id, o, failureNotLater)
	default:
		delete(l.attempts, id.Key)
	}
	h.refill(m)
}

// fail ends the current attempt, and starts the backoff before the next.
func (l *lane) fail(m moment, id placement.Identity, o openOrder, why string) {
	earlier := l.attempts[id.Key].failures
	backoff := min(backoffMin<<min(earlier, 16), backoffMax)
	l.attempts[id.Key] = attempt{
		failures:    earlier + 1,
		lastFailure: why,
		retryAt:     m.now.Add(backoff),
		hung:        m.now.Sub(o.opened) >= hangTime,
	}
	// One such result is normal: the owner has set the same deadline again during the call.
	if why != failureNotLater || earlier > 0 {
		l.failures++
	}
}
