package lookupclient

import (
	"maps"
	"time"
)

// This file decides when a graceful stop begins. An activation serves until Kind.Deactivate has a
// slot for it, so that its callers wait for one save, and not for all that are ahead of it.

// slotHold is how long a slot is reserved for an activation that waits for its handlers or for
// Kind.Run. Slow ones then no longer delay the stops of others.
const slotHold = 100 * time.Millisecond

// stopQueue holds the stops of one kind that has a Deactivate. The member's loop owns it.
type stopQueue struct {
	scheduled []scheduledStop           // still serving, oldest first
	reserved  map[*Activation]time.Time // stopping, with the time at which the reservation expires
	ready     []*Activation             // stopped, and waiting for a call of Deactivate to return
	running   int                       // calls of Deactivate
}

type scheduledStop struct {
	activation *Activation
	cause      error
}

// freeSlots returns how many stops may begin now.
func (k *hostedKind) freeSlots() int {
	if k.Deactivate == nil {
		return stopsPerStep
	}
	return k.MaxActivating - k.stops.running - len(k.stops.ready) - len(k.stops.reserved)
}

// scheduleStop stops an activation gracefully, once it has a slot.
func (t *activationTable) scheduleStop(a *Activation, cause error) {
	switch k := a.kind; {
	case a.state != stateActive || k.Deactivate == nil:
		t.stopActivation(a, cause)
	case !a.stopRequested:
		a.stopRequested = true
		k.stops.scheduled = append(k.stops.scheduled, scheduledStop{a, cause})
		t.beginScheduledStops(k)
	}
}

// beginScheduledStops begins as many scheduled stops as there are free slots.
func (t *activationTable) beginScheduledStops(k *hostedKind) {
	for q := &k.stops; len(q.scheduled) > 0 && k.freeSlots() > 0; {
		next := q.scheduled[0]
		q.scheduled[0], q.scheduled = scheduledStop{}, q.scheduled[1:]
		if next.activation.state == stateActive {
			t.stopActivation(next.activation, next.cause)
		}
	}
}

// reserveSlot reserves a slot for an activation that begins to stop, if there is one.
func (k *hostedKind) reserveSlot(a *Activation) {
	if k.Deactivate != nil && k.freeSlots() > 0 {
		k.stops.reserved[a] = time.Now().Add(slotHold)
	}
}

func (q *stopQueue) expireReservations() {
	if len(q.reserved) > 0 {
		now := time.Now()
		maps.DeleteFunc(q.reserved, func(_ *Activation, expiry time.Time) bool { return !now.Before(expiry) })
	}
}
