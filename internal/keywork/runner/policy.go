package runner

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// This file applies what an application has decided about its jobs: a timeout, and the time of a retry.

// retryAfterMax limits [jobrow.RetryError.After]. A longer delay is shortened and not refused, because it usually comes from
// the response of another service.
const retryAfterMax = 24 * time.Hour

// runWithin calls [Row.Run], and aborts that call after a timeout, if the job has one. That is a failure of
// the handler, because the next attempt may repeat a side effect, and a job must be able to give up.
func (a *attempt) runWithin(ctx context.Context, timeout time.Duration) error {
	if timeout == 0 || timeout == jobrow.NoTimeout {
		return a.queue.key.Run(ctx, a.entry.Token, a.tries+1)
	}
	late := fmt.Errorf("the job has not finished within its timeout of %v: %w", timeout, context.DeadlineExceeded)
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, late)
	defer cancel()
	err := a.queue.key.Run(ctx, a.entry.Token, a.tries+1)
	if err != nil && context.Cause(ctx) == late {
		return &jobrow.HandlerError{Err: late}
	}
	return err
}

// requestedRetryTime returns the time of the next attempt, if the error of a handler has chosen it. The time has no
// jitter and is rounded up, because a provider may refuse a call that comes earlier.
func requestedRetryTime(cause error) (_ time.Time, ok bool) {
	retry, ok := errors.AsType[*jobrow.RetryError](cause)
	if !ok {
		return time.Time{}, false
	}
	delay := min(max(retry.After, 0), retryAfterMax)
	return time.Now().Add(delay + time.Millisecond - 1).Truncate(time.Millisecond), true
}
