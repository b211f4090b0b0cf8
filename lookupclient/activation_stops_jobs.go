package lookupclient

import "time"

// This file makes a graceful stop wait for the activation's running jobs. activation_jobs_stop.go has the rule, and the
// activation's part in it.

// stopAfterJobs stops an activation gracefully once its running jobs have finished. If it stopped serving first,
// its requests could reach the next owner only after those jobs.
func (s *stopScheduler) stopAfterJobs(a *Activation, cause error) {
	if s.jobWaits[a] != nil {
		return // the leader has repeated its order
	}
	finished, limit := a.drainJobs()
	if finished == nil || a.state() != stateActive || a.stopRequested {
		s.scheduleStop(a, cause)
		return
	}
	s.awaitJobs(a, finished, limit, cause)
}

// jobWait is the wait of a graceful stop for the running jobs of one activation.
type jobWait struct {
	deadline time.Time
	cause    error // of the stop
}

// awaitJobs begins the wait for an activation's jobs, unless an earlier stop has begun it.
func (s *stopScheduler) awaitJobs(a *Activation, finished <-chan struct{}, limit time.Duration, cause error) {
	if s.jobWaits[a] != nil {
		return
	}
	a.stopRequested = true
	s.jobWaits[a] = &jobWait{deadline: time.Now().Add(limit), cause: cause}
	go func() {
		select {
		case <-finished:
		case <-a.scope.Context().Done():
		}
		s.table.host.post(func() { s.endJobWait(a) })
	}()
}

// checkJobWaits ends the waits whose time has passed. It ends all of them if the stops need the rest of the lease,
// or if a Leave is stopping everything, because that Leave has already waited for the jobs.
func (s *stopScheduler) checkJobWaits(isLosingLease bool) {
	now := time.Now()
	for a, w := range s.jobWaits {
		if isLosingLease || s.isStoppingAll || !now.Before(w.deadline) {
			s.endJobWait(a)
		}
	}
}

// endJobWait continues a stop that has waited for jobs. The stop aborts those that are still running.
func (s *stopScheduler) endJobWait(a *Activation) {
	w := s.jobWaits[a]
	if w == nil {
		return
	}
	delete(s.jobWaits, a)
	a.gate.AbortJobs(w.cause)
	if a.state() == stateActive {
		a.stopRequested = false // scheduleStop would take the stop for one that it has already scheduled
		s.scheduleStop(a, w.cause)
	}
}
