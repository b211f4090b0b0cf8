package runner

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// This file handles the failures of jobs and messages. There are two classes:
//
//   - The handler's own failure counts as an attempt. It doubles the entry's backoff, which the row stores.
//   - After any other failure, as in an outage, the entry only waits. The sequence retries within seconds, and the row
//     changes only to show a new reason.
//
// An attempt that was aborted because it seemed to hang is in neither class: see hang.go.

const (
	// The delay after a failure starts at a second, and doubles up to one of these limits. A job's is long, because
	// each attempt may repeat a costly side effect. A message's handler has none, and later messages wait for it.
	jobBackoffMax, messageBackoffMax, waitMax = time.Hour, 30 * time.Second, 4 * time.Second
	// reasonInterval is the least time between two writes that only change why an entry waits. The text of an error
	// may differ in each attempt, for example by a port.
	reasonInterval = time.Minute
	// errorBytesMax limits the error text that an entry stores.
	errorBytesMax = 200
)

// history is what an activation knows about the first entry of a sequence. The row may lack it: a write can fail,
// and the libraries do not report a job's error.
type history struct {
	token    string
	tries    int
	failedAt int64 // zero until the entry has failed in this activation

	hungAttempts int // see jobrow.Entry.Hangs

	waits          int // in a row
	reason         string
	reasonStoredAt time.Time

	// hasOutcome indicates that the job's latest start has ended without a crash.
	hasOutcome bool
	// mayStartUnrecorded saves the write that precedes a job: for a new job, so that the usual job does not pay for
	// it, and after a wait. If the job then kills its process, finding it takes one more crash. After any write that
	// has failed, the field is false, so that no side effect repeats while the database is down.
	mayStartUnrecorded bool

	missing jobrow.Commit // of the receiver of a message, which the sender's table has lacked
}

func (a *attempt) hasFailed() bool { return a.failedAt != 0 || a.entry.Error != "" }

// firstFailure returns the time of the entry's first failure, which is now unless an earlier time is known.
func (a *attempt) firstFailure() int64 {
	a.failedAt = cmp.Or(a.failedAt, a.entry.FailedAt, time.Now().UnixMilli())
	return a.failedAt
}

// fail reports and stores the failure of an attempt, and returns an error that includes its cause.
func (a *attempt) fail(ctx context.Context, cause error) error {
	if errors.Is(cause, jobrow.ErrCrashed) {
		// Any job of that process may be the cause, so this one becomes a suspect, unless it is one already.
		if a.isRecorded {
			return a.wait(ctx, Failed, cause, nil)
		}
		return a.wait(ctx, Failed, cause, new(allJobs))
	}
	a.hasOutcome = true
	var suspects *int
	if a.isRecorded || a.entry.Suspects > 0 {
		suspects = new(0)
	}
	if errors.As(cause, new(hangError)) {
		return a.countHang(ctx, cause, suspects)
	}
	if errors.As(cause, new(*jobrow.HandlerError)) {
		return a.backOff(ctx, cause, suspects)
	}
	return a.wait(ctx, Failed, cause, suspects)
}

// backOff counts a failure of the handler, and stores the time of the next attempt.
func (a *attempt) backOff(ctx context.Context, cause error, suspects *int) error {
	limit := jobBackoffMax
	if a.entry.IsMessage() {
		limit = messageBackoffMax
	}
	failedAt := a.firstFailure()
	a.tries++
	a.waits, a.reason, a.reasonStoredAt = 0, shortText(cause), time.Time{}
	next, isRequested := requestedRetryTime(cause)
	if !isRequested {
		next = retryTime(a.tries, limit)
	}
	a.observeFailure(Attempt{Number: a.tries, Result: Failed, Err: cause, Next: next})

	record := jobrow.Amendment{
		Token: a.entry.Token, At: next.UnixMilli(), Tries: a.tries,
		Error: a.reason, FailedAt: failedAt, Suspects: suspects,
	}
	err := a.queue.amend(ctx, append(a.postponements(record.At), record)...)
	if err != nil && isRequested {
		a.retryAt = next
	}
	return errors.Join(cause, err)
}

// wait handles a failure that is not the handler's. suspects is for the amendment.
func (a *attempt) wait(ctx context.Context, result Result, cause error, suspects *int) error {
	a.pause(result, cause)
	now, reason := time.Now(), shortText(cause)
	record := jobrow.Amendment{Token: a.entry.Token, Error: reason, FailedAt: a.firstFailure(), Suspects: suspects}
	stored, isStored := a.queue.find(a.entry.Token)
	// The record of a start may have a backoff, in case the job kills its process. The process has survived, so that
	// backoff does not apply.
	if stored.At > now.UnixMilli() && !errors.Is(cause, jobrow.ErrCrashed) {
		record.At = now.UnixMilli()
	}
	isNewReason := reason != a.reason && reason != a.entry.Error && now.Sub(a.reasonStoredAt) >= reasonInterval
	// An old row can have this very error without the time of its first failure. Unless that time is stored, each move
	// of the key would restart the wait after which the entry is stuck.
	lacksFailedAt := isStored && stored.FailedAt == 0
	if isNewReason || lacksFailedAt || record.At != 0 || suspects != nil {
		if err := a.queue.amend(ctx, record); err != nil {
			return errors.Join(cause, err)
		}
		a.reason, a.reasonStoredAt = reason, now
	}
	a.mayStartUnrecorded = a.hasOutcome
	return cause
}

// failToWrite handles a write of the runner that has failed, and returns its error. It reports nothing if the
// attempt was aborted.
func (a *attempt) failToWrite(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		a.pause(Failed, err)
	}
	return err
}

// pause reports a failure that does not count, and delays the sequence's next attempt.
func (a *attempt) pause(result Result, cause error) {
	a.waits++
	a.retryAt = retryTime(a.waits, waitMax)
	a.observeFailure(Attempt{Number: a.tries + 1, Result: result, Err: cause, Next: a.retryAt})
}

// postponeRoute gives the messages behind the first one its time.
func (a *attempt) postponeRoute(ctx context.Context) error {
	amendments := a.postponements(a.entry.At)
	if len(amendments) == 0 {
		return nil
	}
	if err := a.queue.amend(ctx, amendments...); err != nil {
		a.retryAt = time.UnixMilli(a.entry.At) // the alarm alone is not worth another write
		return err
	}
	a.queue.dropUnamended(amendments)
	return nil
}

// postponements returns the amendments that move the sequence's other messages to a time. They cannot start earlier,
// but the key's alarm follows its earliest entry, and would keep firing.
func (a *attempt) postponements(at int64) (amendments []jobrow.Amendment) {
	a.queue.mu.Lock()
	defer a.queue.mu.Unlock()
	for _, e := range a.sequence.entries {
		if e.Token != a.entry.Token && e.At != at {
			amendments = append(amendments, jobrow.Amendment{Token: e.Token, At: at})
		}
	}
	return amendments
}

// backoff returns the delay after some failures: 1 s after the first, 2 s after the second, and so on up to limit.
func backoff(failures int, limit time.Duration) time.Duration {
	const doublingsMax = 12 // 2^12 seconds exceed each limit, and many more doublings would overflow
	return min(time.Second<<min(failures-1, doublingsMax), limit)
}

// retryTime returns the end of a backoff that begins now. The delay is shortened by up to a quarter at random, so
// that entries which have failed together are not retried together.
func retryTime(failures int, limit time.Duration) time.Time {
	delay := backoff(failures, limit)
	return time.Now().Add(delay - rand.N(delay/4))
}

func shortText(err error) string {
	text := err.Error()
	return strings.ToValidUTF8(text[:min(len(text), errorBytesMax)], "")
}

func (a *attempt) observeFailure(failure Attempt) {
	if failure.Next.Sub(time.UnixMilli(a.firstFailure())) >= stuckWait {
		failure.Result = Stuck
		a.markStuck(keepsFailing, true)
	}
	failure.Took = a.took
	a.queue.observe(a.entry, failure)
}

func (q *Queue) observe(e jobrow.Entry, a Attempt) {
	a.Identity, a.Name, a.To = q.id, e.Name, e.To
	q.runner.config.Observe(a)
}
