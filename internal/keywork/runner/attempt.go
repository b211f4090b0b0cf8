package runner

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// This file makes one attempt for a job.

var (
	errUnknownName = errors.New("this release has no job with that name: deploy one that has it, or cancel the job")
	errInterrupted = errors.New("its process has crashed during this job, or has lost the key")
	errKilled      = errors.New("its process has crashed again during this job, or has lost the key: the job may be the cause, as by using too much memory")
)

// attempt is one run of a sequence. Only its goroutine uses it.
type attempt struct {
	queue    *Queue
	sequence *sequence
	entry    jobrow.Entry // the job, or the first message that has not arrived
	history

	hasBegunJob bool          // see beginJob
	suspect     *suspect      // nil unless the job starts in a round of suspects
	isRecorded  bool          // the row has Entry.Suspects for this start
	retryAt     time.Time     // after a failure whose delay the row does not have
	took        time.Duration // for Attempt.Took
}

// handlerCall describes a running call of [Row.Run]. Its fields do not change.
type handlerCall struct {
	dueAt, began time.Time     // the record of a start overwrites the due time in the entry
	updated      chan struct{} // gets a value after Report.Updated, unless it has one
}

// turnTo makes an entry the subject of the attempt.
func (a *attempt) turnTo(e jobrow.Entry) {
	a.entry = e
	if a.token != e.Token {
		// No earlier owner can have attempted a job that this activation has added.
		a.history = history{token: e.Token, mayStartUnrecorded: e.WasAddedUnder(a.queue.epoch)}
	}
	a.tries, a.hungAttempts = max(a.tries, e.Tries), max(a.hungAttempts, e.Hangs)
}

// runJob waits until the job may start, and runs it. A drain ends that wait.
func (a *attempt) runJob(ctx context.Context) error {
	q := a.queue
	waiting, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(q.draining, func() { cancel(errDrains) })()

	policy, err := q.key.Policy(waiting, a.entry.Name)
	if waiting.Err() != nil {
		return context.Cause(waiting)
	}
	if err != nil {
		return a.wait(ctx, Failed, err, nil)
	}

	// A job whose outcome could not be stored only looks like a suspect.
	isSuspect := a.entry.Suspects > 0 && !a.hasOutcome
	suspects := allJobs
	if isSuspect {
		if err := a.recordInterruption(ctx); err != nil {
			return a.failToWrite(ctx, err)
		}
		suspect, err := q.runner.suspects.await(waiting, a.entry)
		defer suspect.leave()
		if err != nil {
			return err
		}
		a.suspect, suspects = suspect, suspect.now
	}
	group := slotGroup{size: cmp.Or(policy.MaxRunning, jobrow.RunningMax), kind: q.id.Kind, jobName: a.entry.Name}
	slot, err := q.runner.slots.take(waiting, group)
	if err != nil {
		return err
	}
	defer slot.free()
	if !a.beginJob() {
		return errDrains
	}

	if !a.mayStartUnrecorded {
		if err := a.recordStart(ctx, suspects, isSuspect && a.entry.Suspects == 1); err != nil {
			return a.failToWrite(ctx, err)
		}
	}
	a.mayStartUnrecorded, a.hasOutcome = false, false
	switch err = a.callHandler(ctx, policy); {
	case err == nil:
		q.observe(a.entry, Attempt{Number: a.tries + 1, Result: Done, Took: a.took})
	case ctx.Err() != nil:
		q.observe(a.entry, Attempt{Number: a.tries + 1, Result: Aborted, Took: a.took})
	default:
		return a.fail(ctx, err)
	}
	return err
}

// recordInterruption gives a suspect an error, unless it has one. A listing then shows why the job waits, and a retry
// keeps the job's idempotency key.
func (a *attempt) recordInterruption(ctx context.Context) error {
	// The libraries do not report a job's error, so it could be replaced here. errKilled says more.
	if a.reason == "" && a.entry.Error == "" && a.entry.Suspects != 1 {
		record := jobrow.Amendment{Token: a.entry.Token, Error: errInterrupted.Error(), FailedAt: a.firstFailure()}
		return a.queue.amend(ctx, record)
	}
	return nil
}

// recordStart stores that the job is about to run, as suspects.go describes. hasKilled indicates that the process
// has crashed during the job's previous start, with no other suspect. That is a failure of its handler.
func (a *attempt) recordStart(ctx context.Context, suspects int, hasKilled bool) error {
	q, tries := a.queue, a.tries
	record := jobrow.Amendment{Token: a.entry.Token, Suspects: &suspects, At: time.Now().UnixMilli()}
	if hasKilled {
		tries++
		record.Error, record.FailedAt = shortText(errKilled), a.firstFailure()
	}
	record.Tries = tries
	if suspects == 1 {
		// The job runs alone, so a crash will count as its failure. A process that the job has killed can store no
		// backoff, so the record has that backoff in advance.
		record.At = retryTime(tries+1, jobBackoffMax).UnixMilli()
	}
	if err := q.amend(ctx, record); err != nil {
		return err
	}
	if hasKilled {
		a.observeFailure(Attempt{Number: tries, Result: Failed, Err: errKilled, Next: time.Now()})
	}
	a.tries, a.isRecorded = tries, true
	return nil
}

// callHandler runs the job. Meanwhile, it keeps the record of the start up to date, and watches whether the job hangs.
func (a *attempt) callHandler(ctx context.Context, policy jobrow.Policy) error {
	call := &handlerCall{dueAt: time.UnixMilli(a.entry.At), began: time.Now(), updated: make(chan struct{}, 1)}
	a.setHandlerCall(call)
	defer a.setHandlerCall(nil)

	var watchers sync.WaitGroup
	defer watchers.Wait() // or one of their writes could overwrite the backoff or the error of a failure
	running, setReturned := context.WithCancel(context.Background())
	defer setReturned()
	abortable, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	watchers.Go(func() { a.watchForHang(running, call.updated, a.hangLimit(policy), abort) })
	if a.isRecorded {
		watchers.Go(func() { a.updateRecord(ctx, running.Done()) })
	}

	traced, span := a.queue.startSpan(abortable, a.entry, a.tries+1)
	err := a.runWithin(traced, policy.Timeout)
	if hang, isAborted := context.Cause(abortable).(hangError); isAborted && err != nil {
		err = hang
	}
	a.took = max(time.Since(call.began), 1)
	endSpan(span, err)
	return err
}

// setHandlerCall records the running call of the job's handler, or with nil that the call has returned.
func (a *attempt) setHandlerCall(call *handlerCall) {
	q := a.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	a.sequence.handler = call
	if e := q.entries[a.entry.Token]; e != nil {
		q.setStuck(e, e.stuck&^hangs)
	}
}

// updateRecord amends the record of a start until the handler has returned. If a write fails, the job only looks
// more doubtful after a stop or a crash than it is.
func (a *attempt) updateRecord(ctx context.Context, returned <-chan struct{}) {
	q, token, began := a.queue, a.entry.Token, time.Now()
	var outlived <-chan time.Time
	// The only suspect has no probation, or a culprit that crashes a little later each time would never be counted.
	if a.suspect != nil && a.suspect.now > 1 {
		outlived = time.After(a.suspect.probation)
	}
	for {
		select {
		case <-returned:
			return
		case <-outlived:
			_ = q.amend(ctx, jobrow.Amendment{Token: token, Suspects: new(a.suspect.before), At: began.UnixMilli()})
			a.suspect.endProbation()
		// The stop may abort the job, and the key can then write no more, so the next owner would take the move for a
		// crash.
		case <-q.draining.Done():
			_ = q.amend(ctx, jobrow.Amendment{Token: token, Suspects: new(0), At: time.Now().UnixMilli()})
			return
		}
	}
}

// awaitRelease handles a job for whose name this release has no handler.
func (a *attempt) awaitRelease(ctx context.Context) error {
	// The job has waited since it was due, which may be long before this attempt.
	a.failedAt = min(a.firstFailure(), a.entry.At)
	return a.wait(ctx, Waiting, errUnknownName, nil)
}
