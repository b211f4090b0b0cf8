package lookupclient

import "time"

// This file lets the running jobs of an activation finish before it stops. Every graceful stop follows the same
// rule, in a Go service and behind the agent: no further job starts, and the running ones get a limited time.
//
//	the stop comes from                         function       meanwhile
//	the cluster, or a linger's always-on keys   stopAfterJobs  the activation serves its requests
//	Activation.Stop, or the return of Kind.Run  spareJobs      it rejects requests, as Stop promises
//	Member.Leave, including its hand-over       awaitsJobs     the member serves all its activations
//
// An idle activation has no running job. Any other stop aborts the jobs immediately: after a lost lease, a crash,
// a write with an unknown outcome or a failed health check, their results could not be stored here.

const (
	// jobStopTimeMin is the time for running jobs with the default Kind.StopTimeout, or a shorter one.
	jobStopTimeMin = 9500 * time.Millisecond
	// jobStopMargin ends the jobs before Kind.StopTimeout would revoke their activation.
	jobStopMargin = 500 * time.Millisecond
)

// jobStopTime returns how long a graceful stop waits for the running jobs of a kind with a State.
func (k *hostedKind) jobStopTime() time.Duration {
	return max(k.StopTimeout-jobStopMargin, jobStopTimeMin)
}

// jobDrainer connects an activation to the queue of its jobs. [privateActivation.DrainJobsWith] describes the fields.
type jobDrainer struct {
	drain func() <-chan struct{}
	limit time.Duration
}

// DrainJobsWith makes a graceful stop call drain, which is [jobs.Queue.Drain], and wait up to limit for its channel.
// Call it before the queue gets its first report, because the stop may have begun already.
func (p privateActivation) DrainJobsWith(drain func() <-chan struct{}, limit time.Duration) {
	a := p.a
	a.mu.Lock()
	a.gate.jobs = &jobDrainer{drain, limit}
	isDraining := a.gate.drainsJobs
	a.mu.Unlock()
	if isDraining {
		drain()
	}
}

// drainJobs lets no further job start. It returns a channel that is closed once the running jobs have finished,
// and the time that they get. The channel is nil if no job is running.
func (a *Activation) drainJobs() (finished <-chan struct{}, limit time.Duration) {
	a.mu.Lock()
	a.gate.drainsJobs = true
	drainer := a.gate.jobs
	a.mu.Unlock()
	if drainer == nil {
		return nil, 0
	}
	finished = drainer.drain()
	select {
	case <-finished:
		return nil, 0
	default:
		return finished, drainer.limit
	}
}

// stopAfterJobs stops an activation gracefully once its running jobs have finished. If it stopped serving first,
// its requests could reach the next owner only after those jobs.
func (t *activationTable) stopAfterJobs(a *Activation, cause error) {
	if t.jobWaits[a] != nil {
		return // the leader has repeated its order
	}
	finished, limit := a.drainJobs()
	if finished == nil || a.state() != stateActive || a.stopRequested {
		t.scheduleStop(a, cause)
		return
	}
	t.awaitJobs(a, finished, limit, cause)
}

// spareJobs prepares a stop that the application has begun, and so must precede closeGate. The running jobs then
// continue like running handlers. Any goroutine may call it.
func (a *Activation) spareJobs() {
	if a.state() != stateActive {
		return
	}
	if a.failure.Load() != nil || a.hasUnknownValue() {
		a.abortJobs(ErrStopped)
		return
	}
	finished, limit := a.drainJobs()
	if finished == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed.Load() == nil {
		a.gate.sparesJobs = true
		t := a.kind.table
		go t.host.post(func() { t.awaitJobs(a, finished, limit, ErrStopped) })
	}
}

// abortJobs cancels the jobs that spareJobs has spared. It does nothing for other activations.
func (a *Activation) abortJobs(cause error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.gate.sparesJobs {
		a.gate.sparesJobs = false
		a.gate.endWaitingAndSubscribers(cause)
	}
}

// spares reports whether a request may continue although the gate is closed. The caller holds the mutex.
func (g *requestGate) spares(r *request) bool { return g.sparesJobs && r.purpose == purposeJob }

// isSpared is like requestGate.spares, for a caller that does not hold the mutex.
func (a *Activation) isSpared(r *request) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.gate.spares(r)
}

// jobWait is the wait of a graceful stop for the running jobs of one activation.
type jobWait struct {
	deadline time.Time
	cause    error // of the stop
}

// awaitJobs begins the wait for an activation's jobs, unless an earlier stop has begun it.
func (t *activationTable) awaitJobs(a *Activation, finished <-chan struct{}, limit time.Duration, cause error) {
	if t.jobWaits[a] != nil {
		return
	}
	a.stopRequested = true
	t.jobWaits[a] = &jobWait{deadline: time.Now().Add(limit), cause: cause}
	go func() {
		select {
		case <-finished:
		case <-a.scope.Context().Done():
		}
		t.host.post(func() { t.endJobWait(a) })
	}()
}

// checkJobWaits ends the waits whose time has passed. It ends all of them if the stops need the rest of the lease,
// or if a Leave is stopping everything, because that Leave has already waited for the jobs.
func (t *activationTable) checkJobWaits(isLosingLease bool) {
	now := time.Now()
	for a, w := range t.jobWaits {
		if isLosingLease || t.stoppingAll || !now.Before(w.deadline) {
			t.endJobWait(a)
		}
	}
}

// endJobWait continues a stop that has waited for jobs. The stop aborts those that are still running.
func (t *activationTable) endJobWait(a *Activation) {
	w := t.jobWaits[a]
	if w == nil {
		return
	}
	delete(t.jobWaits, a)
	a.abortJobs(w.cause)
	if a.state() == stateActive {
		a.stopRequested = false // scheduleStop would take the stop for one that it has already scheduled
		t.scheduleStop(a, w.cause)
	}
}

// MoveForJob implements [jobs.Key.Move]. It first waits until the cluster has cordoned the member, because the
// cluster could otherwise place the identity here again.
func (p privateActivation) MoveForJob(wakeAt time.Time) {
	a := p.a
	ctx := a.scope.Context()
	select {
	case <-a.host().cordoned:
	case <-a.stopping():
		return
	case <-ctx.Done():
		return
	}
	if a.awaitConfirmation(ctx) != nil {
		return
	}
	// If this call fails, the alarm that every stored entry has still wakes the key, a few seconds later.
	_, _ = a.setAlarm(ctx, wakeAt)
	a.requestStop(ErrLeaving)
}
