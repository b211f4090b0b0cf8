package runner

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// This file handles a job whose handler runs for a long time without an update. Such a job may hang, and would then
// keep its slot for ever. Or it may only be slow. The runner cannot tell which, so it aborts a job without a timeout,
// and gives the next attempt twice as long. A job that needs an hour is aborted after 10, 20 and 40 minutes, and then
// finishes. So the aborted attempts together take less than twice as long as the job itself.

// hangDoublingsMax only keeps the limit from overflowing. The limit is then about 20 years.
const hangDoublingsMax = 20

var errHangs = errors.New("an attempt has run for ten minutes without an update, and may hang")

// hangError is the cause with which the runner aborts an attempt that seems to hang.
type hangError struct{ limit time.Duration }

func (e hangError) Error() string {
	return fmt.Sprintf("an attempt was aborted after %v without an update; the next gets twice as long", e.limit)
}

// hangLimit returns how long the attempt may run without an update, or zero if its policy decides. The limit is a
// multiple of stuckWait.
func (a *attempt) hangLimit(policy jobrow.Policy) time.Duration {
	if policy.Timeout != 0 {
		return 0
	}
	return stuckWait << min(a.hungAttempts, hangDoublingsMax)
}

// watchForHang reports a job each time that its handler has run for stuckWait without an update. It calls abort once
// that time has reached limit, unless limit is zero. It returns then, or once ctx is done.
func (a *attempt) watchForHang(ctx context.Context, updated <-chan struct{}, limit time.Duration, abort func(error)) {
	silence := time.NewTimer(stuckWait)
	defer silence.Stop()
	var silentFor time.Duration
	for isStored := false; ; silence.Reset(stuckWait) {
		select {
		case <-ctx.Done():
			return
		case <-updated:
			silentFor = 0
			a.markStuck(hangs, false)
		case <-silence.C:
			silentFor += stuckWait
			if silentFor == limit {
				abort(hangError{limit})
				return
			}
			a.markStuck(hangs, true)
			a.queue.observe(a.entry, Attempt{Number: a.tries + 1, Result: Stuck, Err: errHangs})
			if !isStored { // a listing reads only the rows
				isStored = a.queue.amend(ctx, jobrow.Amendment{Token: a.entry.Token, Error: errHangs.Error()}) == nil
			}
		}
	}
}

// countHang stores that the attempt was aborted by watchForHang, so that the next gets more time on any owner.
// suspects is for the amendment.
//
// The abort is no failure of the handler. If it were, a handler that gives up after some attempts would give up work
// that is only slow. Nor does it set [jobrow.Entry.FailedAt], or the job would count as stuck while it makes progress.
func (a *attempt) countHang(ctx context.Context, cause error, suspects *int) error {
	a.hungAttempts++
	a.waits, a.reason, a.reasonStoredAt = 0, shortText(cause), time.Time{}
	next := time.Now().Add(retryPause)
	a.queue.observe(a.entry, Attempt{Number: a.tries + 1, Result: Stuck, Err: cause, Next: next, Took: a.took})

	record := jobrow.Amendment{
		Token: a.entry.Token, At: next.UnixMilli(), Hangs: a.hungAttempts, Error: a.reason, Suspects: suspects,
	}
	return errors.Join(cause, a.queue.amend(ctx, record))
}
