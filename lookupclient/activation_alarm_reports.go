package lookupclient

import (
	"context"
	"errors"
	"math"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/alarms"
	"github.com/berth/berth/lookupclient/internal/gate"
	"github.com/berth/berth/lookupclient/internal/leaseclock"
	"github.com/berth/berth/lookupclient/internal/reports"
)

// tableAlarms exchanges a member's messages about alarms with the leader. It sends the requests of
// Activation.WakeBy, calls Kind.Alarm when the leader orders that, and reports the result. An
// [alarms.Tracker] records what is open. The methods run on the member's loop, unless noted otherwise.
type tableAlarms struct {
	table *activationTable // never changes

	incarnation *leaseclock.Lease // that of the latest stream
	tracker     *alarms.Tracker   // belongs to incarnation
}

func newTableAlarms(t *activationTable) *tableAlarms {
	return &tableAlarms{table: t, tracker: alarms.NewTracker()}
}

// beginStream queues the open reports again for a new stream. A new incarnation instead starts without any.
func (x *tableAlarms) beginStream(incarnation *leaseclock.Lease) {
	if incarnation != x.incarnation {
		x.incarnation, x.tracker = incarnation, alarms.NewTracker()
	}
	x.tracker.RequeueIfSentBy(math.MaxInt64)
}

// hasOpenResult reports whether the leader has yet to respond to a result of Kind.Alarm for the placement.
// The placement's release must wait for that response, because it would void the result. A callback that
// stops its own activation would then be repeated without end.
func (x *tableAlarms) hasOpenResult(key reports.Key) bool { return x.tracker.HasOpenResult(key) }

// flush sends the queued reports.
func (x *tableAlarms) flush() {
	for {
		batch := x.tracker.NextReports(x.table.host.now)
		if batch == nil {
			return
		}
		x.table.host.send(&apiv1.FromMember{Message: &apiv1.FromMember_AlarmReports{AlarmReports: &apiv1.AlarmReports{Reports: batch}}})
	}
}

func (x *tableAlarms) handleOutcomes(outcomes []*apiv1.AlarmOutcome) {
	for _, o := range outcomes {
		x.tracker.HandleOutcome(o)
	}
}

// handleConfirmation records the time of the identity's alarm, which the leader sends with its response to a
// confirmation. It must run before the activation admits requests, whose calls of WakeBy use that time.
func (x *tableAlarms) handleConfirmation(o *apiv1.HeldOutcome) {
	if !o.Ok || o.AlarmMs == 0 {
		return
	}
	key := reports.KeyOf(o.Held)
	if a := x.table.current(key.Identity); a != nil && a.Epoch == key.Epoch && a.state() == stateConfirming {
		x.tracker.Confirmed(key, &a.alarm.bound, o.AlarmMs)
	}
}

// handleOrders calls Kind.Alarm for each of the leader's orders, unless that call is already running.
func (x *tableAlarms) handleOrders(orders []*apiv1.AlarmOrder) {
	for _, o := range orders {
		key := reports.KeyOf(o.Held)
		if kind := x.table.kinds[key.Kind]; kind == nil || kind.Alarm == nil {
			x.tracker.Fail(key, "the kind has no alarm callback")
			continue
		}
		var bound *alarms.Bound
		if a := x.table.current(key.Identity); a != nil {
			bound = &a.alarm.bound
		}
		if x.tracker.Begin(key, o.Version, bound) {
			go x.run(x.incarnation, key) // not one of the member's tasks: Close may abandon a handler
		}
	}
}

// errAlarmNoReturn is the failure of a Kind.Alarm that panicked or called runtime.Goexit.
var errAlarmNoReturn = errors.New("Kind.Alarm panicked or ended its goroutine")

// run executes one order, on its own goroutine. It starts the activation if necessary, calls Kind.Alarm like
// a handler, and reports the result.
func (x *tableAlarms) run(incarnation *leaseclock.Lease, key reports.Key) {
	a, err := x.table.activationFor(incarnation.Context(), key.Identity, key.Epoch)
	if err != nil {
		x.report(incarnation, key, 0, err)
		return
	}
	called := false
	err = a.serve(a.alarm.newRequest(), func(ctx *gate.Request, a *Activation) error {
		called = true
		nextMs, err := int64(0), errAlarmNoReturn
		// A stop waits for this handler, so the result is queued before the release.
		defer func() { x.report(incarnation, key, nextMs, err) }()
		nextMs, err = a.alarm.call(ctx)
		a.alarm.noteMove()
		return err
	})
	if !called {
		x.report(incarnation, key, 0, err)
	} else if err != nil && !isPanic(err) {
		a.host().warnings.callbackFailed("alarm failed", key.Identity, err)
	}
	// If the member is over half full, an activation that has run only for its alarm becomes idle now. A burst
	// of alarms would otherwise use up the member's capacity for a whole idle timeout.
	if capacity := a.host().config.Capacity; capacity > 0 && a.host().State().Held > int(capacity/2) {
		a.kind.recent.expireIfUnused(a)
		a.host().post(func() {}) // a tick follows each event, and stops the activation
	}
}

// report queues the result of an order, from any goroutine.
func (x *tableAlarms) report(incarnation *leaseclock.Lease, key reports.Key, nextMs int64, err error) {
	if err == nil {
		x.post(incarnation, func() { x.tracker.End(key, nextMs) })
		return
	}
	failure := err.Error()
	x.post(incarnation, func() { x.tracker.Fail(key, failure) })
}

// set asks the leader to set or end the activation's alarm, and waits for the outcome. It runs on the
// caller's goroutine. See [alarms.Set] for atMs and ends.
func (x *tableAlarms) set(ctx context.Context, a *Activation, atMs int64, ends uint64) (version uint64, err error) {
	ctx, cancel := a.alarm.limitWait(ctx)
	defer cancel()
	incarnation := a.scope.Lease
	s := x.request(a, atMs, ends)
	select {
	case o := <-s.Outcome:
		if o.Reason != "" {
			return 0, a.alarm.newError(apiv1.Reason(o.Reason), errors.New(o.Message))
		}
		return o.Version, nil
	case <-ctx.Done():
		x.post(incarnation, func() { x.tracker.Remove(s) })
	case <-incarnation.Context().Done():
	}
	if cause := context.Cause(incarnation.Context()); cause != nil {
		return 0, a.alarm.newError(apiv1.ReasonEpochMismatch, cause)
	}
	return 0, a.alarm.timeoutError(ctx)
}

// request is set without the wait. Any goroutine may call it.
func (x *tableAlarms) request(a *Activation, atMs int64, ends uint64) *alarms.Set {
	s := &alarms.Set{Key: keyOf(a), AtMs: atMs, Ends: ends, Bound: &a.alarm.bound, Outcome: make(chan *apiv1.AlarmOutcome, 1)}
	s.IsForStoredWork = a.alarm.storedWork.Load() > 0
	x.post(a.scope.Lease, func() { x.tracker.Add(s) })
	return s
}

// post runs f on the loop, unless the incarnation has ended by then. Any goroutine may call it.
func (x *tableAlarms) post(incarnation *leaseclock.Lease, f func()) {
	x.table.host.post(func() {
		if incarnation.Context().Err() == nil {
			f()
		}
	})
}

// hasCall reports whether the leader has ordered a call of Kind.Alarm for the activation, and that call has
// no result yet.
func (x *tableAlarms) hasCall(a *Activation) bool { return x.tracker.HasCall(keyOf(a)) }
