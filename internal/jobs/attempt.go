package jobs

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"time"
)

// This file makes one attempt for a job, and records failures.

const (
	// The delay after a failure doubles from a second. Only a [HandlerError] reaches backoffMax, so work
	// resumes soon after an outage.
	backoffMax, outageBackoffMax = time.Hour, 4 * time.Second
	// stuckAttempt is the first attempt whose failure needs an operator. stuckWait is about when a job that
	// keeps failing reaches it. In an outage, the same time takes more attempts.
	stuckAttempt, stuckWait = 10, 10 * time.Minute
	stuckOutageAttempt      = int(stuckWait / outageBackoffMax)
	// errorBytesMax limits the text of an error in the row.
	errorBytesMax = 200
)

var (
	errUnknownName = errors.New("this release has no job with that name: deploy one that has it, or cancel the job")
	errInterrupted = errors.New("its key has stopped during the attempt: the job may crash its process, or outlast each rollout")
)

// run makes one attempt for a job. hasRun indicates an earlier attempt under this epoch.
func (q *Queue) run(ctx context.Context, job Entry, hasRun bool) error {
	return q.runner.inSlot(ctx, slotGroup{q.id.Kind, job.Name}, func() error {
		// A job that kills its process records no failure, so its attempt and backoff are stored first.
		// The usual job, which starts at once where it was scheduled, is spared that write.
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
		case isInterrupted && attempt >= stuckAttempt: // such a job may never get to report an error
			q.observe(job, Attempt{Number: attempt, Result: Stuck, Err: errInterrupted, Next: next})
		case ctx.Err() != nil:
			q.observe(job, Attempt{Number: attempt, Result: Aborted})
		default:
			return q.fail(ctx, []Entry{job}, err)
		}
		return err
	})
}

// fail records that the first entry of a lane has failed. It postpones the others too, or their times
// would keep the key's alarm due.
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

// retryTime returns when to follow an attempt: up to 1 s after the first, 2 s after the second, and so on.
// It is up to a quarter earlier, so that jobs which have failed together spread out.
func retryTime(attempt int, limit time.Duration) time.Time {
	const doublingsMax = 12 // which exceed an hour
	delay := min(time.Second<<min(attempt-1, doublingsMax), limit)
	return time.Now().Add(delay - rand.N(delay/4))
}

func shortText(err error) string {
	text := err.Error()
	return strings.ToValidUTF8(text[:min(len(text), errorBytesMax)], "")
}

// observeUnknownName reports a job that waits for another release. That counts as no attempt, because a
// job may give up after some.
func (q *Queue) observeUnknownName(job Entry) {
	q.observeUncounted(job, Attempt{Result: Waiting, Err: errUnknownName, Next: time.Now().Add(outageBackoffMax)})
}

// observeFailedWrite reports an attempt that the row could not record.
func (q *Queue) observeFailedWrite(ctx context.Context, e Entry, err error) {
	if ctx.Err() == nil {
		q.observeUncounted(e, Attempt{Result: Failed, Err: err, Next: time.Now().Add(retryPause)})
	}
}

// observeUncounted reports a failure that does not raise an entry's Tries. So its delay shows if it is stuck.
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
