package runner

import (
	"errors"
	"time"
)

// This file has the drain: the part of a graceful stop in which running jobs finish, and no other job starts. A job
// that started now could be aborted by the stop, and would then repeat its side effect on the next owner.

// moveDelay is how soon the alarm wakes a key that has moved for a due job.
const moveDelay = 200 * time.Millisecond

var errDrains = errors.New("the key is about to move")

// Drain begins the drain of all keys. The agent and a Go member both call it. It returns a channel that is closed
// once no attempt is running. The caller should keep serving its keys until then, or until its own time limit,
// because a request for a stopping key would have to wait for that key's jobs.
//
// From now on, a key that has a due job calls [Holder.Move] as soon as none of its jobs is running. Messages are
// still delivered: they are quick, and a request may be waiting for the reply to one.
func (r *Runner) Drain() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.beginDraining()
	if r.idle == nil {
		r.idle = make(chan struct{})
	}
	idle := r.idle
	r.signalIfIdle()
	return idle
}

// countAttempts changes the number of running attempts, for which a drain waits.
func (r *Runner) countAttempts(delta int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running += delta
	r.signalIfIdle()
}

func (r *Runner) signalIfIdle() {
	if r.running == 0 && r.idle != nil {
		close(r.idle)
		r.idle = nil
	}
}

// keyDrain is what a queue needs for a drain. The queue's mutex guards it.
type keyDrain struct {
	runningJobs int           // without those that wait for a slot
	hasDueJob   bool          // the drain has kept a job from starting
	done        chan struct{} // nil until Queue.Drain is called
	isOver      bool          // done is closed
	isMoving    bool
}

// Drain begins the drain of this key alone. It returns a channel that is closed once no job is running. The caller
// must then stop the key, at the latest after its own time limit. Messages are delivered until then. Drain does not
// block, and later calls return the same channel.
//
// Call it while the key can still write, so that the next owner does not take an aborted job for a crash.
func (q *Queue) Drain() <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.beginDraining()
	if q.drain.done == nil {
		q.drain.done = make(chan struct{})
	}
	q.advanceDrain()
	return q.drain.done
}

func (q *Queue) drains() bool { return q.draining.Err() != nil }

// advanceDrain takes the step that follows a key's last running job. The caller holds mu.
func (q *Queue) advanceDrain() {
	switch d := &q.drain; {
	case d.runningJobs > 0 || d.isOver:
	case d.done != nil:
		d.isOver = true
		close(d.done)
	case d.hasDueJob && !d.isMoving && q.lifetime.Err() == nil:
		d.isMoving = true
		// The move counts as a running attempt, so that the runner's drain does not end before the alarm is set.
		q.runner.countAttempts(1)
		go func() {
			defer q.runner.countAttempts(-1)
			q.key.Move(time.Now().Add(moveDelay))
		}()
	}
}

// beginJob makes a drain wait for the attempt's job, which has got its slot. It returns false if a drain has come
// first.
func (a *attempt) beginJob() bool {
	q := a.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.drains() {
		return false
	}
	q.drain.runningJobs++
	a.hasBegunJob = true
	return true
}
