package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/alarms"
)

// WakeBy makes the cluster call [Kind.Alarm] at t, even if the identity is no longer active by then.
// An identity has one alarm. WakeBy only moves it earlier, and only the result of Kind.Alarm
// postpones it. If t has passed, the alarm is due immediately.
//
// Keep deadlines in your own state, and follow two rules so that none is lost:
//
//  1. Call WakeBy before you store a deadline, and store nothing if it fails. To cancel or postpone
//     a deadline, only change the state.
//  2. Keep Kind.Alarm from running between those two steps. In a handler of a [Kind.Serial] kind,
//     such as one with a [State], the member does that. Other kinds need a lock for each identity.
//
// WakeBy returns when the alarm is committed. It makes no call to the cluster if the alarm is
// known to be set for t or earlier. The error is an [*Error]:
//   - [ErrInvalid] during [Kind.Activate], if the kind has no Alarm, or if t is before the year 2000
//     or more than 100 years ahead.
//   - [ErrFenced] if the activation no longer owns the identity.
//   - [ErrLimit] if the identity has no alarm, and the cluster has its maximum.
//   - [apiv1.ReasonUnsupportedVersion] if the cluster is below feature level 5.
//   - [ErrUnavailable] if no leader responds before ctx is done. While a serial kind has a request,
//     WakeBy waits for at most half of [Kind.QueueTimeout] or [Config.Timeout], whichever is longer.
//     A needless call may still follow.
func (a *Activation) WakeBy(ctx context.Context, t time.Time) error {
	a.recordWake()
	_, err := a.setAlarm(ctx, t)
	return err
}

// EndAlarm ends the identity's alarm, if it has one. Call it after you have deleted the identity's
// state, in the same handler or under the same lock. Otherwise the alarm of an identity whose
// [Kind.Activate] returns [ErrNoSuchIdentity] stays, and is retried.
//
// Afterwards only [Activation.WakeBy] sets the alarm again, not the result of a running [Kind.Alarm],
// and each WakeBy of this activation calls the cluster. The errors are those of WakeBy.
//
// After [State.Batch], EndAlarm does nothing if a request has called WakeBy in the meantime.
// Nor does it while the identity has a job or a pending message.
func (a *Activation) EndAlarm(ctx context.Context) error {
	if a.hasWakeSinceYield() || a.needsAlarmForJobs() {
		return nil
	}
	a.alarmBound.Disable()
	// The set yields the alarm's version, with which a delayed end cannot undo a later WakeBy.
	version, err := a.setAlarm(ctx, time.Now().Add(time.Minute))
	if errors.Is(err, ErrLimit) {
		return nil // it has no alarm
	}
	if err == nil {
		_, err = a.kind.table.alarms.set(ctx, a, 0, version)
	}
	return err
}

// limitAlarmWait limits a wait for the leader, so that the requests behind the caller get their turn.
func (a *Activation) limitAlarmWait(ctx context.Context) (context.Context, context.CancelFunc) {
	if !a.kind.Serial || !a.hasRequests() { // the caller holds no turn
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, max(a.host().client.callTimeout, a.kind.QueueTimeout/2))
}

// setAlarm implements WakeBy. It returns the alarm's new version, or zero if it has made no call.
func (a *Activation) setAlarm(ctx context.Context, t time.Time) (version uint64, err error) {
	if a.kind.Alarm == nil {
		return 0, a.alarmError(apiv1.ReasonInvalidArgument, errors.New("the kind has no alarm callback"))
	}
	if a.state() == stateStarting {
		return 0, a.alarmError(apiv1.ReasonInvalidArgument, errors.New("the identity is still being activated"))
	}
	atMs, err := alarms.Millis(t)
	if err != nil {
		return 0, a.alarmError(apiv1.ReasonInvalidArgument, err)
	}
	if a.state() == stateConfirming {
		ctx, cancel := a.limitAlarmWait(ctx)
		defer cancel()
		if err := a.awaitConfirmation(ctx); err != nil {
			return 0, a.alarmTimeoutError(ctx)
		}
	}
	if a.LeaseLeft() <= 0 {
		return 0, a.alarmError(apiv1.ReasonEpochMismatch, errPlacementEnded)
	}
	if a.alarmBound.Covers(atMs) {
		return 0, nil
	}
	return a.kind.table.alarms.set(ctx, a, atMs, 0)
}

func (a *Activation) alarmError(reason apiv1.Reason, cause error) *Error {
	return &Error{Reason: reason, Message: fmt.Sprintf("set the alarm of %v: %v", a.Identity, cause), err: cause}
}

func (a *Activation) alarmTimeoutError(ctx context.Context) error {
	e := a.alarmError(apiv1.ReasonUnreachable, fmt.Errorf("no leader has responded: %w", context.Cause(ctx)))
	e.ctxErr = ctx.Err()
	return e
}

// callAlarm calls Kind.Alarm, and returns its result in Unix milliseconds, or zero.
func (a *Activation) callAlarm(ctx context.Context) (nextMs int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, a.kind.AlarmTimeout)
	defer cancel()
	next, err := a.kind.Alarm(ctx, a)
	if err != nil {
		return 0, err
	}
	return a.nextAlarmMillis(next)
}

// nextAlarmMillis returns the time for the alarm, or zero. deadline is the application's, and may be zero.
func (a *Activation) nextAlarmMillis(deadline time.Time) (int64, error) {
	next, err := a.withJobsAlarm(deadline)
	if err != nil || next.IsZero() {
		return 0, err
	}
	return alarms.Millis(next)
}
