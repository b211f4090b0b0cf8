package lookupclient

import (
	"maps"
	"time"
)

// This file and the other activation_stops*.go decide when a graceful stop begins. activation_state.go has the steps
// of a stop that has begun.

// stopScheduler holds the graceful stops that have not begun yet. An activation keeps serving its requests until
// then, so that its callers wait only for its own stop. A stop passes up to three waits, in this order:
//
//	the stop waits for                 if it comes from                    file
//	its turn within the LeaveRate      Member.Leave                        activation_stops_drain.go
//	the identity's running jobs        the cluster, or a lingering member  activation_stops_jobs.go
//	a slot for Kind.Deactivate         any of those, or a kind's limit     this one
//
// Only the member's loop uses the scheduler.
type stopScheduler struct {
	table *activationTable // never changes

	isStoppingAll bool                     // a Leave is stopping everything, so no activation may start
	drain         drainQueue               // the activations that a Leave has yet to stop
	jobWaits      map[*Activation]*jobWait // the stops that wait for running jobs
}

func newStopScheduler(t *activationTable) *stopScheduler {
	return &stopScheduler{table: t, jobWaits: map[*Activation]*jobWait{}}
}

// isWaiting reports whether a stop waits for jobs or for a slot, or holds a reservation that can expire.
func (s *stopScheduler) isWaiting() bool {
	for _, k := range s.table.kinds {
		if len(k.slots.scheduled)+len(k.slots.reserved) > 0 {
			return true
		}
	}
	return len(s.jobWaits) > 0
}

// stopOnOrder stops an activation that the cluster has ordered the member to release.
func (s *stopScheduler) stopOnOrder(a *Activation) {
	if !s.isStoppingAll {
		s.stopAfterJobs(a, ErrStopRequested)
		return
	}
	if !a.stopRequested {
		s.drain.stopped++ // the cluster's orders and stopSome share the LeaveRate
	}
	s.scheduleStop(a, ErrLeaving)
}

// passivate gives a kind's free slots to its scheduled stops, and then to activations that are idle
// or above its maximum.
func (s *stopScheduler) passivate(k *hostedKind) {
	k.slots.expireReservations()
	s.beginScheduledStops(k)
	if !k.passivates() {
		return
	}
	connected := s.table.host.isConnected()
	for _, a := range k.recent.takeExcess(&k.Kind, k.freeSlots(), connected) {
		s.table.stopActivation(a, a.stopCause())
	}
}

// slotHold is how long a slot is reserved for an activation that waits for its handlers or for
// Kind.Run. Slow ones then no longer delay the stops of others.
const slotHold = 100 * time.Millisecond

// deactivateSlots holds the stops of one kind that has a Deactivate. An activation serves until there is a
// slot for it, so that its callers wait for one save, and not for all that are ahead of it. The
// member's loop owns the queue.
type deactivateSlots struct {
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
	return k.MaxActivating - k.slots.running - len(k.slots.ready) - len(k.slots.reserved)
}

// scheduleStop stops an activation gracefully, once it has a slot.
func (s *stopScheduler) scheduleStop(a *Activation, cause error) {
	switch k := a.kind; {
	case a.state() != stateActive || k.Deactivate == nil:
		s.table.stopActivation(a, cause)
	case !a.stopRequested:
		a.stopRequested = true
		k.slots.scheduled = append(k.slots.scheduled, scheduledStop{a, cause})
		s.beginScheduledStops(k)
	}
}

// beginScheduledStops begins as many scheduled stops as there are free slots.
func (s *stopScheduler) beginScheduledStops(k *hostedKind) {
	for q := &k.slots; len(q.scheduled) > 0 && k.freeSlots() > 0; {
		next := q.scheduled[0]
		q.scheduled[0], q.scheduled = scheduledStop{}, q.scheduled[1:]
		if next.activation.state() == stateActive {
			s.table.stopActivation(next.activation, next.cause)
		}
	}
}

// startDeactivations calls Kind.Deactivate for queued activations. The limit keeps a member that
// leaves from sending all its state to a database at the same moment, and timing out.
func (s *stopScheduler) startDeactivations(k *hostedKind) {
	for q := &k.slots; len(q.ready) > 0 && q.running < k.MaxActivating; {
		a := q.ready[0]
		q.ready[0], q.ready = nil, q.ready[1:]
		s.table.beginDeactivate(a)
	}
}

// reserveSlot reserves a slot for an activation that begins to stop, if there is one.
func (k *hostedKind) reserveSlot(a *Activation) {
	if k.Deactivate != nil && k.freeSlots() > 0 {
		k.slots.reserved[a] = time.Now().Add(slotHold)
	}
}

func (q *deactivateSlots) expireReservations() {
	if len(q.reserved) > 0 {
		now := time.Now()
		maps.DeleteFunc(q.reserved, func(_ *Activation, expiry time.Time) bool { return !now.Before(expiry) })
	}
}

// stopsPerStep is how many activations the table stops before the member's loop handles other events again. A
// member with millions of activations would otherwise stop renewing its lease.
const stopsPerStep = 1000
