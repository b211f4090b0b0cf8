package lookupclient

import (
	"maps"
	"slices"
	"time"
)

// This file stops the activations of a member that leaves, at the pace of MemberConfig.LeaveRate. While the
// member lingers, only the always-on activations stop, because they never finish by themselves. Once the
// member drains, all activations stop.

// drainQueue holds the activations that a Leave has yet to stop.
type drainQueue struct {
	queue     []*Activation
	rateStart time.Duration // when the count for LeaveRate began, by the member's clock
	stopped   int           // activations that the member or the cluster has stopped since then
	nextScan  time.Time     // when a lingering member next searches for always-on activations
}

// replace replaces the queued activations, and restarts the count for LeaveRate.
func (d *drainQueue) replace(list []*Activation, now time.Duration) {
	d.queue = list
	d.rateStart, d.stopped = now, 0
}

// allowance returns how many more stops a rate per second allows by now.
func (d *drainQueue) allowance(rate uint32, now time.Duration) int {
	// The whole seconds are multiplied separately, because nanoseconds times the rate could overflow.
	seconds, rest := (now-d.rateStart)/time.Second, (now-d.rateStart)%time.Second
	return int(int64(seconds)*int64(rate)+int64(rest)*int64(rate)/int64(time.Second)) - d.stopped
}

// beginDrain keeps new activations from starting, and queues all existing ones for stopSome.
func (s *stopScheduler) beginDrain() {
	s.isStoppingAll = true
	s.drain.replace(slices.Collect(maps.Values(s.table.activations)), s.table.host.now())
}

// stopSome stops as many activations of a leaving member as LeaveRate allows by now. Before beginDrain, it
// stops only always-on activations. The cluster knows the rate too, and sends its own stop orders within it.
// Each activation counts once, whichever side stops it first.
//
// One call stops at most stopsPerStep activations. If the rate allows more, again is ready, so that the member's
// loop can handle other events and then call stopSome again. Otherwise again is nil.
func (s *stopScheduler) stopSome() (again <-chan struct{}) {
	d := &s.drain
	if !s.isStoppingAll && !s.table.host.config.LingerKept {
		s.queueKept()
	}
	budget := len(s.table.activations)
	if rate := s.table.host.config.LeaveRate; rate != 0 {
		budget = d.allowance(rate, s.table.host.now())
	}
	for n := min(budget, stopsPerStep); n > 0 && len(d.queue) > 0; {
		a := d.queue[0]
		d.queue[0], d.queue = nil, d.queue[1:]
		if s.stopQueued(a) {
			d.stopped++
			n--
		}
	}
	if budget > stopsPerStep && len(d.queue) > 0 {
		return alwaysReady
	}
	return nil
}

// keptScanInterval is how often a lingering member searches for always-on activations. An identity
// can become always-on while it runs.
const keptScanInterval = 2 * time.Second

// queueKept queues the always-on activations that have not been asked to stop, if the next search for them is due.
func (s *stopScheduler) queueKept() {
	d, now := &s.drain, time.Now()
	if len(d.queue) > 0 || now.Before(d.nextScan) {
		return
	}
	var kept []*Activation
	for _, a := range s.table.activations {
		if a.Kept() && !a.stopRequested {
			kept = append(kept, a)
		}
	}
	d.replace(kept, s.table.host.now())
	d.nextScan = now.Add(keptScanInterval)
}

// stopQueued is stopForLeave for an activation of the drainQueue. The always-on activations of a lingering member
// stop before Leave has waited for the member's jobs, so each waits for its own.
func (s *stopScheduler) stopQueued(a *Activation) bool {
	if s.isStoppingAll || !s.table.isCurrent(a) || a.stopRequested {
		return s.stopForLeave(a)
	}
	s.stopAfterJobs(a, ErrLeaving)
	return true
}

// stopForLeave stops an activation gracefully, without a further wait for its jobs. It returns false if the
// activation has ended, or was already asked to stop.
func (s *stopScheduler) stopForLeave(a *Activation) bool {
	if !s.table.isCurrent(a) || a.stopRequested {
		return false
	}
	s.scheduleStop(a, ErrLeaving)
	return true
}
