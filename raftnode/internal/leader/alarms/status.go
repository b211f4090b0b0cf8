package alarms

import (
	"fmt"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// Delay describes why a due alarm has not ended.
type Delay struct {
	// WaitsFor is human-readable. It is empty if the identity waits to be placed, like any other.
	WaitsFor string
	// Failures is the number of attempts that have failed in a row.
	Failures    uint32
	LastFailure string
}

// Delay returns the state of an identity's due alarm.
func (d *Dispatcher) Delay(id placement.Identity) Delay {
	d.mu.Lock()
	defer d.mu.Unlock()
	m, l := d.momentLocked(), d.lanes[id.Kind]
	if l == nil {
		l = &lane{}
	}
	a := l.attempts[id.Key]
	delay := Delay{Failures: a.failures, LastFailure: a.lastFailure}
	_, blocked := m.view.Block(snapshot.Subject{Identity: id})
	switch e, owner := m.view.Lookup(id); {
	case blocked:
	case m.now < a.retryAt:
		delay.WaitsFor = fmt.Sprintf("the next attempt, in %v", a.retryAt.Sub(m.now).Round(backoffMin))
	case owner != nil:
		delay.WaitsFor = string(owner.ID) + " to " + l.nextStepOfOwner(id, e)
	case len(l.hosts) == 0:
		delay.WaitsFor = "a member with an alarm callback for the kind"
	case d.placementRoom(m.view) == 0:
		delay.WaitsFor = "the placements to fall below 90% of --max-placements"
	case capacityRoom(m.view, id.Kind) == 0:
		delay.WaitsFor = "the kind's members to fall below 90% of their capacity"
	}
	return delay
}

func (l *lane) nextStepOfOwner(id placement.Identity, e placement.Entry) string {
	switch h := l.hosts[e.Owner]; {
	case e.Phase == placement.Pending:
		return "activate it"
	case e.Draining:
		return "release it"
	case h == nil:
		return "connect with an alarm callback for the kind"
	case h.open[id].epoch == e.Epoch:
		return "finish the callback"
	}
	return "finish other alarms of the kind"
}

// Failures returns the number of attempts that have failed in this tenure.
func (d *Dispatcher) Failures() (n uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, l := range d.lanes {
		n += l.failures
	}
	return n
}
