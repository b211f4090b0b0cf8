package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/alarms"
	"github.com/berth/berth/lookupclient/internal/gate"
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
	a.gate.RecordWake()
	_, err := a.alarm.wakeBy(ctx, t)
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
	if a.gate.HasWakeSinceYield() || a.needsAlarmForJobs() {
		return nil
	}
	return a.alarm.end(ctx)
}

// keyAlarm is an activation's end of its identity's alarm. It sets and ends the alarm, and calls Kind.Alarm. It is safe for
// concurrent use. tableAlarms carries its requests to the leader, and alarmRecovery sets a lost alarm again.
type keyAlarm struct {
	activation *Activation
	bound      alarms.Bound // a time by which the alarm is known to be due, which lets wakeBy skip a commit
	// storedWork counts the jobs and the received messages in progress. Their alarms may use the leader's reserve.
	storedWork atomic.Int32
	// mayHaveDeadline indicates that the kind's State has loaded a value. It does not change after Kind.Activate.
	mayHaveDeadline bool
}

// beginStoredWork records that the activation is applying a message or running a job, until end is called.
func (k *keyAlarm) beginStoredWork() (end func()) {
	k.storedWork.Add(1)
	return func() { k.storedWork.Add(-1) }
}

// newRequest returns the request for a call of Kind.Alarm. That call is not stuck until it has had its AlarmTimeout,
// and the time to return.
func (k *keyAlarm) newRequest() *gate.Request {
	a := k.activation
	return a.newRequest(context.Background(), gate.Spec{Class: gate.Internal, TimeoutMin: a.kind.AlarmTimeout + a.kind.StopTimeout})
}

// limitWait limits a wait for the leader, so that the requests behind the caller get their turn.
func (k *keyAlarm) limitWait(ctx context.Context) (context.Context, context.CancelFunc) {
	a := k.activation
	if !a.kind.Serial || !a.gate.HasRequests() { // the caller holds no turn
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, max(a.host().client.callTimeout, a.kind.QueueTimeout/2))
}

// wakeBy implements [Activation.WakeBy]. It returns the alarm's new version, or zero if it has made no call.
func (k *keyAlarm) wakeBy(ctx context.Context, t time.Time) (version uint64, err error) {
	a := k.activation
	if a.kind.Alarm == nil {
		return 0, k.newError(apiv1.ReasonInvalidArgument, errors.New("the kind has no alarm callback"))
	}
	if a.state() == stateStarting {
		return 0, k.newError(apiv1.ReasonInvalidArgument, errors.New("the identity is still being activated"))
	}
	atMs, err := alarms.Millis(t)
	if err != nil {
		return 0, k.newError(apiv1.ReasonInvalidArgument, err)
	}
	if a.state() == stateConfirming {
		ctx, cancel := k.limitWait(ctx)
		defer cancel()
		if err := a.awaitConfirmation(ctx); err != nil {
			return 0, k.timeoutError(ctx)
		}
	}
	if a.LeaseLeft() <= 0 {
		return 0, k.newError(apiv1.ReasonEpochMismatch, errPlacementEnded)
	}
	if k.bound.Covers(atMs) {
		return 0, nil
	}
	return a.kind.table.alarms.set(ctx, a, atMs, 0)
}

func (k *keyAlarm) newError(reason apiv1.Reason, cause error) *Error {
	return &Error{Reason: reason, Message: fmt.Sprintf("set the alarm of %v: %v", k.activation.Identity, cause), err: cause}
}

func (k *keyAlarm) timeoutError(ctx context.Context) error {
	e := k.newError(apiv1.ReasonUnreachable, fmt.Errorf("no leader has responded: %w", context.Cause(ctx)))
	e.ctxErr = ctx.Err()
	return e
}

// call calls Kind.Alarm, and returns its result in Unix milliseconds, or zero.
func (k *keyAlarm) call(ctx context.Context) (nextMs int64, err error) {
	a := k.activation
	ctx, cancel := context.WithTimeout(ctx, a.kind.AlarmTimeout)
	defer cancel()
	next, err := a.kind.Alarm(ctx, a)
	if err != nil {
		return 0, err
	}
	return k.nextMillis(next)
}

// nextMillis returns the time for the alarm, or zero. deadline is the application's, and may be zero.
func (k *keyAlarm) nextMillis(deadline time.Time) (int64, error) {
	next, err := k.activation.withJobsAlarm(deadline)
	if err != nil || next.IsZero() {
		return 0, err
	}
	return alarms.Millis(next)
}

// end ends the alarm, and disables the bound, so that each later WakeBy calls the cluster.
func (k *keyAlarm) end(ctx context.Context) error {
	a := k.activation
	k.bound.Disable()
	// The set yields the alarm's version, with which a delayed end cannot undo a later WakeBy.
	version, err := k.wakeBy(ctx, time.Now().Add(time.Minute))
	if errors.Is(err, ErrLimit) {
		return nil // it has no alarm
	}
	if err == nil {
		k.noteMove()
		_, err = a.kind.table.alarms.set(ctx, a, 0, version)
	}
	return err
}

// noteMove tells the member's host that the alarm is about to end, or to be postponed.
func (k *keyAlarm) noteMove() {
	a := k.activation
	a.host().workHost().NoteAlarmMoved(a.Identity.Kind)
}
