package clientcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// outageBackoff is the delay between the attempts to get a lock during an outage.
const outageBackoff = 500 * time.Millisecond

// errStillHeld indicates that the lock was busy for all of --wait.
var errStillHeld = errors.New("still held")

// lockWaiter acquires the lock of berth lock run. While --wait lasts, it replaces each session that
// an outage ends.
type lockWaiter struct {
	*lockRunCmd
	client  *lookupclient.Client
	options lookupclient.LockOptions

	deadline   time.Time             // the end of --wait
	session    *lookupclient.Session // nil unless one has to be closed
	hadSession bool
}

// wait returns the lock, which belongs to w.session. If it fails, it closes that session.
func (w *lockWaiter) wait(ctx context.Context) (lock *lookupclient.Lock, err error) {
	w.deadline = time.Now().Add(w.flags.wait)
	if err = w.replaceSession(ctx); err == nil {
		w.deadline = time.Now().Add(w.flags.wait) // connecting must not use up a short --wait
		lock, err = w.acquire(ctx)
	}
	for w.canOutlast(err) && ctx.Err() == nil && time.Now().Before(w.deadline) {
		if w.Printer.Format == output.Table { // programs parse a JSON error
			w.Logf("still waiting for lock %s, although %s: %v", w.name, outageText(err), err)
		}
		if err = w.outlast(ctx, err); err == nil {
			lock, err = w.acquire(ctx)
		}
	}
	if err != nil && w.session != nil {
		w.closeSession(ctx, w.session, w.Timeout)
	}
	return lock, err
}

// canOutlast reports whether waiting may cure err. Only a session proves that the TLS flags are right.
func (w *lockWaiter) canOutlast(err error) bool {
	return isOutage(err) && (w.hadSession || !cli.IsTLSFailure(err))
}

// outlast retries until it has a new session. If --wait ends first, it returns outage, which says
// more than the error of an attempt that was interrupted.
func (w *lockWaiter) outlast(ctx context.Context, outage error) error {
	ctx, cancel := context.WithDeadline(ctx, w.deadline)
	defer cancel()
	for ctxtime.Wait(ctx, outageBackoff) {
		if err := w.replaceSession(ctx); !w.canOutlast(err) && ctx.Err() == nil {
			return err
		}
	}
	return outage
}

// replaceSession opens a session. It first closes the previous session, whose lease a new leader
// would restart, and whose claim would be ahead in the queue.
func (w *lockWaiter) replaceSession(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, w.Timeout)
	defer cancel()
	if w.session != nil {
		if err := w.session.Close(ctx); err != nil {
			return err
		}
	}
	config := lookupclient.SessionConfig{Holder: w.flags.holder, TTL: w.flags.ttl, Owner: "berth lock run"}
	w.session, err = w.client.OpenSession(ctx, config)
	w.hadSession = w.hadSession || err == nil
	return err
}

// acquire waits for the lock in the current session.
func (w *lockWaiter) acquire(ctx context.Context) (*lookupclient.Lock, error) {
	if w.flags.wait == 0 {
		ctx, cancel := context.WithTimeout(ctx, w.Timeout)
		defer cancel()
		return w.session.TryAcquire(ctx, w.name, w.options)
	}
	ctx, cancel := context.WithDeadline(ctx, w.deadline)
	defer cancel()
	switch _, err := apiv1.NewLocksClient(w.client.Conn()).GetLock(ctx, &apiv1.GetLockRequest{Name: w.name}); {
	case errors.Is(err, lookupclient.ErrLockHeld):
		w.logProgress("waiting: %v", err) // no holder explains this wait, as after a restore
	case errors.Is(err, lookupclient.ErrUnavailable):
		return nil, err // the lock's state is unknown
	}
	lock, err := w.session.Acquire(ctx, w.name, w.options)
	if errors.Is(err, context.DeadlineExceeded) && !isOutage(err) {
		return nil, &cli.ExitError{
			Status: cli.ExitLost,
			Err:    fmt.Errorf("lock %s is %w after %v%s", w.name, errStillHeld, w.flags.wait, notStartedSuffix),
			Hint:   "see its holder with berth lock get, or increase --wait",
		}
	}
	return lock, err
}

// isOutage reports whether err will pass once the cluster responds again. It is false for a claim or
// a session that an operator has ended.
func isOutage(err error) bool {
	return errors.Is(err, lookupclient.ErrUnavailable) || errors.Is(err, lookupclient.ErrOverloaded) ||
		errors.Is(err, lookupclient.ErrOutcomeUnknown) || errors.Is(err, lookupclient.ErrLeaseLost)
}

// outageText describes an error for which isOutage is true.
func outageText(err error) string {
	if errors.Is(err, lookupclient.ErrLeaseLost) {
		return "the cluster is unavailable or this process was paused"
	}
	return "the cluster is unavailable"
}

// isBusy reports whether err means that another session has the lock. It is false for a wrong
// --permits, which has the same reason, but is a mistake that the user must see.
func isBusy(err error) bool {
	if call, ok := errors.AsType[*lookupclient.Error](err); ok {
		return call.Reason == apiv1.ReasonLockHeld && call.Metadata["permits"] == ""
	}
	return errors.Is(err, errStillHeld)
}
