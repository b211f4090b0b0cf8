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

// jobDrainer connects an activation to the queue of its jobs.
type jobDrainer struct {
	drain func() <-chan struct{} // lets no job start; the channel is closed once none is running
	limit time.Duration          // of the wait for that channel
}

// DrainWith makes a graceful stop call drain. Call it before the queue gets its first report, because the stop may have
// begun already.
func (k hostedKey) DrainWith(drain func() <-chan struct{}) {
	a := k.a
	limit := a.kind.jobStopTime()
	if linked := a.host().config.linked; linked != nil {
		limit = linked.jobStopTime
	}
	a.jobDrainer.Store(&jobDrainer{drain, limit})
	if a.drainsJobs.Load() {
		drain()
	}
}

// drainJobs lets no further job start. It returns a channel that is closed once the running jobs have finished,
// and the time that they get. The channel is nil if no job is running.
func (a *Activation) drainJobs() (finished <-chan struct{}, limit time.Duration) {
	// DrainWith may run concurrently. It stores and loads in the opposite order, so one of the two calls drain.
	a.drainsJobs.Store(true)
	drainer := a.jobDrainer.Load()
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

// spareJobs prepares a stop that the application has begun, and so must precede closeGate. The running jobs then
// continue like running handlers. Any goroutine may call it.
func (a *Activation) spareJobs() {
	if a.state() != stateActive {
		return
	}
	if a.failure.Load() != nil || a.hasUnknownValue() {
		a.gate.AbortJobs(ErrStopped)
		return
	}
	finished, limit := a.drainJobs()
	if finished == nil {
		return
	}
	if a.gate.SpareJobs() {
		t := a.kind.table
		go t.host.post(func() { t.stops.awaitJobs(a, finished, limit, ErrStopped) })
	}
}

// Move gives up a key that has a due job on a leaving member. It first waits until the cluster has cordoned the member,
// because the cluster could otherwise place the identity here again.
func (k hostedKey) Move(wakeAt time.Time) {
	a := k.a
	ctx := a.scope.Context()
	select {
	case <-a.host().cordoned:
	case <-a.gate.Closing():
		return
	case <-ctx.Done():
		return
	}
	if a.awaitConfirmation(ctx) != nil {
		return
	}
	// If this call fails, the alarm that every stored entry has still wakes the key, a few seconds later.
	_, _ = a.alarm.wakeBy(ctx, wakeAt)
	a.requestStop(ErrLeaving)
}
