package jobs

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"time"
)

// This file makes one attempt for a job, and records the failures of jobs and messages.

const (
	// The delay after a failure starts at a second, and doubles. After a [HandlerError], it grows up to
	// backoffMax. After any other error, it grows only up to outageBackoffMax, so that work resumes soon
	// after an outage.
	backoffMax, outageBackoffMax = time.Hour, 4 * time.Second
	// An entry that has kept failing for about stuckWait is reported as stuck, so that an operator looks at
	// it. After handler errors, the doubling delays reach that time at stuckAttempt. The shorter delays of an
	// outage reach it at stuckOutageAttempt.
	stuckAttempt, stuckWait = 10, 10 * time.Minute
	stuckOutageAttempt      = int(stuckWait / outageBackoffMax)
	// errorBytesMax limits the error text that an entry stores.
	errorBytesMax = 200
)

var (
	errUnknownName = errors.New("this release has no job with that name: deploy one that has it, or cancel the job")
	errInterrupted = errors.New("its key has stopped during the attempt: the job may crash its process, or outlast each rollout")
)

// run makes one attempt for a job. hasRun indicates that this activation has already attempted the job.
func (q *Queue) run(ctx context.Context, job Entry, hasRun bool) error {
	return q.runner.inSlot(ctx, slotGroup{q.id.Kind, job.Name}, func() error {
		// A job that kills its process cannot record a failure, and would be restarted without any delay. So
		// an attempt and its backoff are stored before the job runs. The first attempt in the activation that
		// has scheduled the job skips that write, so that the usual job does not pay for it.
		attempt := job.Tries + 1
		isFirstAttempt := !hasRun && job.wasAddedUnder(q.epoch)
		next := retryTime(attempt, backoffMax)
		if !isFirstAttempt {
			record := Amendment{Token: job.Token, Tries: attempt, At: next.UnixMilli()}
			if err := q.key.Amend(ctx, []Amendment{record}); err != nil {
				q.observeFailedWrite(ctx, job, err)
				return err
			}
		}

		err := q.key.Run(ctx, job.Token, attempt)
		isInterrupted := ctx.Err() != nil && !errors.Is(context.Cause(ctx), errCanceled)
		switch {
		case err == nil:
			q.observe(job, Attempt{Number: attempt, Result: Done})
		// A job that is interrupted in every attempt never returns an error, and must still be reported as
		// stuck.
		case isInterrupted && attempt >= stuckAttempt:
			q.observe(job, Attempt{Number: attempt, Result: Stuck, Err: errInterrupted, Next: next})
		case ctx.Err() != nil:
			q.observe(job, Attempt{Number: attempt, Result: Aborted})
		default:
			return q.fail(ctx, []Entry{job}, err)
		}
		return err
	})
}

// fail reports and stores that the first of entries has failed, and when it is retried. The other entries are
// the messages that wait behind it. They are postponed to the same time, because the key's alarm follows the
// earliest entry, and would otherwise keep firing.
func (q *Queue) fail(ctx context.Context, entries []Entry, cause error) error {
	failed := entries[0]
	attempt := Attempt{Number: failed.Tries + 1, Result: Failed, Err: cause}
	limit, stuckFrom := outageBackoffMax, stuckOutageAttempt
	if errors.As(cause, new(*HandlerError)) {
		limit, stuckFrom = backoffMax, stuckAttempt
	}
	if attempt.Number >= stuckFrom {
		attempt.Result = Stuck
	}
	attempt.Next = retryTime(attempt.Number, limit)
	q.observe(failed, attempt)

	amendments := make([]Amendment, len(entries))
	for i, e := range entries {
		amendments[i] = Amendment{Token: e.Token, At: attempt.Next.UnixMilli()}
	}
	amendments[0].Tries, amendments[0].Error = attempt.Number, shortText(cause)
	return errors.Join(cause, q.key.Amend(ctx, amendments))
}

// retryTime returns the time of the retry after a failed attempt: 1 s after the first attempt, 2 s after the
// second, and so on up to limit. The delay is shortened by up to a quarter at random, so that jobs which have
// failed together are not retried together.
func retryTime(attempt int, limit time.Duration) time.Time {
	const doublingsMax = 12 // 2^12 seconds exceed backoffMax, and many more doublings would overflow
	delay := min(time.Second<<min(attempt-1, doublingsMax), limit)
	return time.Now().Add(delay - rand.N(delay/4))
}

func shortText(err error) string {
	text := err.Error()
	return strings.ToValidUTF8(text[:min(len(text), errorBytesMax)], "")
}

// observeUnknownName reports a job for whose name this release has no handler. That does not count as an
// attempt, because a handler may give up after a number of attempts, and this job's handler has not been
// called.
func (q *Queue) observeUnknownName(job Entry) {
	q.observeUncounted(job, Attempt{Result: Waiting, Err: errUnknownName, Next: time.Now().Add(outageBackoffMax)})
}

// observeFailedWrite reports an attempt whose amendment could not be stored. It reports nothing if the
// attempt was canceled.
func (q *Queue) observeFailedWrite(ctx context.Context, e Entry, err error) {
	if ctx.Err() == nil {
		q.observeUncounted(e, Attempt{Result: Failed, Err: err, Next: time.Now().Add(retryPause)})
	}
}

// observeUncounted reports a failure that does not raise the entry's Tries. The number of attempts then
// cannot show that the entry is stuck, so the time for which it has been overdue decides.
func (q *Queue) observeUncounted(e Entry, a Attempt) {
	a.Number = e.Tries + 1
	if time.Since(time.UnixMilli(e.At)) > stuckWait {
		a.Result = Stuck
	}
	q.observe(e, a)
}

func (q *Queue) observe(e Entry, a Attempt) {
	a.Identity, a.Name, a.To = q.id, e.Name, e.To
	q.runner.config.Observe(a)
}
