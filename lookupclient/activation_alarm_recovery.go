package lookupclient

import (
	"context"
	"errors"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

// This file recovers a stored deadline that has no alarm, or one that is too late. A restore of
// either the storage or the cluster causes that. Only Kind.Alarm knows the deadlines in a value, so
// an activation that has loaded one calls it once. Usually the alarm is already set for the result,
// and the cluster gets no call.

// alarmRecoveryBackoff is the wait before another attempt to set a recovered alarm.
const alarmRecoveryBackoff = 5 * time.Second

// reserveAlarmRecovery gives the first turn of an activation to [Activation.recoverAlarm], so that
// even an immediate stop waits for it. It returns nil if the activation needs no recovery.
func (t *activationTable) reserveAlarmRecovery(a *Activation) *request {
	if !a.mayHaveDeadline || a.kind.Alarm == nil {
		return nil
	}
	isDue := a.alarmBound.Covers(time.Now().UnixMilli())
	if isDue || t.host.alarms.hasCall(a) {
		return nil // the leader orders a call, and repeats it until it succeeds
	}
	r := newRequest(context.Background(), a, modeInternal)
	if _, err := a.enqueue(r); err != nil { // the activation is stopping
		r.Close()
		return nil
	}
	return r
}

// recoverAlarm calls Kind.Alarm in the turn r, and sets the alarm for its result. If the cluster does
// not accept that, it retries for as long as the activation lasts.
func (a *Activation) recoverAlarm(r *request) {
	at, err := a.recoverAlarmInTurn(r)
	for err != nil && !errors.Is(err, ErrFenced) {
		a.host().warnings.callbackFailed("cannot set the alarm for a stored deadline", a.Identity, err)
		if !ctxtime.Wait(a.Context(), alarmRecoveryBackoff) || a.alarmBound.Disabled() {
			return
		}
		err = a.WakeBy(a.Context(), at)
	}
}

// recoverAlarmInTurn returns the time for which it has tried to set the alarm, and the error of that.
func (a *Activation) recoverAlarmInTurn(r *request) (at time.Time, err error) {
	defer r.Close()
	defer a.finish(r)
	defer a.crashOnPanic()
	switch nextMs, err := a.callAlarm(r); {
	case err != nil:
		a.host().warnings.callbackFailed("alarm failed", a.Identity, err)
		at = time.Now() // the leader then retries, with its backoff
	case nextMs == 0 || a.alarmBound.Disabled(): // no deadline remains, or it has called EndAlarm
		return at, nil
	default:
		at = time.UnixMilli(nextMs)
	}
	return at, a.WakeBy(r, at)
}
