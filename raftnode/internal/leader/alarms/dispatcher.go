// Package alarms delivers the alarms that are due. A [Dispatcher] finds them in the view, has the
// identities without an owner placed, and orders the owners to call them.
//
// The dispatcher never changes an alarm: only the owner's report does. Its state is in memory and
// lasts for one tenure, so a lost order or a wrong clock can make a call early, late or repeated, but
// cannot lose it. Each kind has its own cursor, starter and queues, and so delays no other.
//
// The package starts no goroutine and proposes nothing.
package alarms

import (
	"sync"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/leader/orders"
	"github.com/berth/berth/raftnode/internal/leader/starter"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

// scanMax is how many due alarms one step checks. The kinds share it, but each gets at least openMax.
const scanMax = 8192

// Config connects a [Dispatcher] to the leader.
type Config struct {
	// View returns the newest view.
	View func() *snapshot.View
	// Now reads the lease clock, which times backoffs.
	Now func() lease.Instant
	// Wall reads the wall clock, which decides what is due. The replicated clock would not do, because
	// it never goes back after a leader with a wrong date.
	Wall func() time.Time
	// Starter configures the pacing of placements. The dispatcher sets Wanted and WaitingMax.
	Starter starter.Config
	// PlacementsMax returns the limit on placements.
	PlacementsMax func() int
}

// Dispatcher delivers alarms for one tenure. It is safe for concurrent use.
type Dispatcher struct {
	config Config

	mu    sync.Mutex
	lanes map[string]*lane // by kind, from the first member that has its callback
}

// New returns a dispatcher without members.
func New(c Config) *Dispatcher {
	c.Starter.WaitingMax = scanMax
	c.Starter.Wanted = func(v *snapshot.View, id placement.Identity) bool {
		_, due := moment{view: v, wallMs: c.Wall().UnixMilli()}.dueAlarm(id)
		return due
	}
	return &Dispatcher{config: c, lanes: map[string]*lane{}}
}

// moment is the state and the time on which a decision rests.
type moment struct {
	view   *snapshot.View
	now    lease.Instant
	wallMs int64
}

// momentLocked must run under the mutex. An older view could still have an alarm whose order has
// been closed, and the callback would run twice.
func (d *Dispatcher) momentLocked() moment {
	return moment{d.config.View(), d.config.Now(), d.config.Wall().UnixMilli()}
}

func (m moment) reached(due uint64) bool { return int64(due) <= m.wallMs }

// dueAlarm returns the alarm of an identity, and whether it exists and is due.
func (m moment) dueAlarm(id placement.Identity) (snapshot.Alarm, bool) {
	a, ok := m.view.Alarm(id)
	return a, ok && m.reached(a.Due)
}

// Attach makes the dispatcher send a session the orders for the given kinds. Orders that were open
// on the member's previous session are sent again.
func (d *Dispatcher) Attach(s *orders.Session, kinds []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s.Ended() { // its successor may be attached already
		return
	}
	for _, kind := range kinds {
		if d.lanes[kind] == nil {
			d.lanes[kind] = newLane(kind, d.config.Starter)
		}
		d.lanes[kind].hosts[s.Incarnation] = newHost(s)
	}
}

// Detach removes a session, and returns the placements whose orders were open. The map is not nil.
func (d *Dispatcher) Detach(s *orders.Session) map[placement.Identity]placement.Epoch {
	d.mu.Lock()
	defer d.mu.Unlock()
	open := map[placement.Identity]placement.Epoch{}
	for _, l := range d.lanes {
		if h := l.hosts[s.Incarnation]; h != nil && h.session == s {
			for id, o := range h.open {
				open[id] = o.epoch
			}
			delete(l.hosts, s.Incarnation)
		}
	}
	return open
}

// Step checks the next due alarms, and returns the identities to place, at most one batch. The
// caller must propose those placements, and wait for their outcomes before the next step.
func (d *Dispatcher) Step() (place []placement.Identity) {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := d.momentLocked()
	for _, l := range d.lanes {
		l.review(m)
	}
	var due []*lane
	for kind, earliest := range m.view.AlarmKinds() {
		if l := d.lanes[kind]; l != nil && len(l.hosts) > 0 && m.reached(earliest) {
			due = append(due, l)
		}
	}
	if len(due) == 0 {
		return nil
	}
	room := min(d.placementRoom(m.view), placement.BatchCommandsMax)
	share := max(room/len(due), 1)
	for _, l := range due {
		l.scan(m, max(scanMax/len(due), openMax))
		place = append(place, l.begin(m, min(share, room-len(place)))...)
	}
	return place
}

// placementRoom returns how many more placements alarms may cause. They leave the last tenth of the
// limit to requests.
func (d *Dispatcher) placementRoom(v *snapshot.View) int {
	limit := d.config.PlacementsMax()
	settled, pending := v.Count()
	return max(0, limit-limit/10-settled-pending)
}

// Observe follows the placements that the dispatcher has caused, so that their orders need not wait
// for the scan. It may miss changes.
func (d *Dispatcher) Observe(changes []fsm.Change) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.lanes) == 0 {
		return
	}
	m := d.momentLocked()
	for i := range changes {
		c := &changes[i]
		if l := d.lanes[c.Identity.Kind]; l != nil && c.Type == fsm.PlacementChanged {
			l.observe(m, c)
		}
	}
}

// Finish closes the order of a placement, if it has one, and sends its owner the next. failure is empty
// if the callback has succeeded. In that case its EndAlarm must be in the view, and next is its time.
func (d *Dispatcher) Finish(owner fsm.AlarmOwner, next uint64, failure string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if l := d.lanes[owner.Identity.Kind]; l != nil {
		l.finish(d.momentLocked(), owner, next, failure)
	}
}
