package lookupclient

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/lookupclient/internal/ctxlog"
)

// This file is the activation's side of a State. A State decides what is stored, and the activation decides
// when code may run. So a State knows nothing of requests, their queue or their timers. It uses only withState,
// the field Activation.cell, and the methods of stateHost and heldTurn. state_kind.go has the other direction.

// withState returns k as a serial kind whose activations load their value from a State, before the
// application's own Activate runs.
func withState(k Kind, state anyState) Kind {
	activate := k.Activate
	k.Serial = true
	k.state = state
	k.Activate = func(ctx context.Context, a *Activation) error {
		if err := a.loadState(ctx, state); err != nil || activate == nil {
			return err
		}
		return activate(ctx, a)
	}
	return k
}

// loadState claims and loads the activation's value, and attaches it to the activation.
func (a *Activation) loadState(ctx context.Context, state anyState) error {
	if a.cell != nil {
		return fmt.Errorf("%w: kind %s has more than one State", ErrInvalid, a.Identity.Kind)
	}
	kind := a.stateKind()
	loaded, err := state.load(ctxlog.With(ctx, kind.logger), a, stateHost{a}, kind)
	if err != nil {
		return err
	}
	a.cell = loaded.cell
	a.mayHaveDeadline = !loaded.isZero
	if loaded.livesInMemory {
		a.markLivesInMemory()
	}
	return nil
}

// hasMember reports whether a member has started the activation. An application's unit test may instead
// construct an Activation directly, and pass it to Kind.Activate.
func (a *Activation) hasMember() bool { return a.kind != nil }

// stateKind returns what the activation shares with the others of its kind.
func (a *Activation) stateKind() *stateKind {
	if !a.hasMember() {
		return &stateKind{logger: slog.Default, mayLoadJobs: true}
	}
	return a.kind.stateKind
}

// newStateKind returns the settings for the State of a kind. k must have its defaults.
func newStateKind(k Kind, host *activationHost) *stateKind {
	return &stateKind{
		logger:       host.logger,
		batchSizeMax: k.MaxQueued,
		queueTimeout: k.QueueTimeout,
		mayLoadJobs:  host.jobs != nil && k.Alarm != nil, // Join sets up both, if the State has jobs by then
		canSend:      host.jobs != nil && host.jobs.canSend,
	}
}

// stateHost is all that a State needs of one activation, besides the exported methods of [Activation].
type stateHost struct{ a *Activation }

// writeLifetime returns the context whose end cancels a write. ctx is the context of the write's caller.
func (h stateHost) writeLifetime(ctx context.Context) context.Context {
	// Kind.Deactivate may still write, although the activation's own context is already canceled.
	if h.a.state() == stateDeactivating {
		return ctx
	}
	return h.a.scope.Context()
}

// setAlarm makes the identity's alarm due no later than at, on behalf of a write with the context ctx. Unlike
// [Activation.WakeBy], it does not make the running handler keep its turn, because the write follows in this turn.
//
// The zero time means that the row has lost its last entry. The alarm then comes within seconds, so that its call
// can end it. setAlarm does not wait for that request, because a cancellation must work while the cluster has no
// leader. If the request is lost, the alarm stays as it is.
func (h stateHost) setAlarm(ctx context.Context, at time.Time) error {
	a := h.a
	if !at.IsZero() {
		_, err := a.setAlarm(h.writeLifetime(ctx), at)
		return err
	}
	if soonMs := jobrow.AlarmTime(0).UnixMilli(); a.hasMember() && !a.alarmBound.Covers(soonMs) {
		a.kind.table.alarms.request(a, soonMs, 0)
	}
	return nil
}

// turnOf reports whether a call with ctx can be inside a turn. If ctx comes from the handler that has the turn,
// turnOf also returns that turn. Otherwise the turn is nil, as in Kind.Deactivate.
func (h stateHost) turnOf(ctx context.Context) (turn *heldTurn, inTurn bool) {
	r, inTurn := h.a.turnOf(ctx)
	return (*heldTurn)(r), inTurn
}

// takeTurn waits for a turn, and calls work in it. Jobs use it for their writes. The turn does not count as a
// use of the activation.
func (h stateHost) takeTurn(ctx context.Context, work func(ctx context.Context, turn *heldTurn) error) error {
	r := newRequest(ctx, h.a, modeInternal)
	r.purpose = purposeJob
	return h.a.serve(r, func(ctx context.Context, _ *Activation) error { return work(ctx, (*heldTurn)(r)) })
}

// jobKey is the context key that marks the attempts of an activation's jobs.
type jobKey struct{ activation *Activation }

// isBesideTurns reports whether ctx belongs to code that runs concurrently with the turns: a job, or a handler
// inside the loop of [State.Watch]. A write from there would make the write of the turn's holder fail.
func (h stateHost) isBesideTurns(ctx context.Context) bool {
	a := h.a
	if !a.hasRunBesideTurns.Load() { // the usual write then needs neither the context nor the mutex
		return false
	}
	r, _ := ctx.Value(requestKey{a}).(*request)
	if r == nil {
		return ctx.Value(jobKey{a}) != nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return r.isParked
}

// follow runs the loop of [State.Watch]. It calls step, waits until the channel that step has returned is closed,
// and repeats. It returns nil once step has returned nil, and an error once ctx is done or the activation begins
// to stop.
//
// ctx must come from a subscriber or a handler. A handler gives up its turn meanwhile, so that other requests can
// change the value. It cannot do that inside a change, which isInChange indicates.
func (h stateHost) follow(ctx context.Context, isInChange bool, step func() <-chan struct{}) error {
	a := h.a
	r, inTurn := a.turnOf(ctx)
	isSubscriber := r == nil && ctx.Value(subscriberKey{a}) != nil
	if !isSubscriber {
		if r == nil || !inTurn || isInChange {
			return fmt.Errorf("%w: watch %v: pass the context of a handler, outside any change", ErrInvalid, a.Identity)
		}
		a.hasRunBesideTurns.Store(true)
		r.timeout.pause()
		defer r.timeout.resume(true)
		a.park(r)
		defer a.unpark(r)
	}

	stopping := a.stopping()
	for next := step(); next != nil; next = step() {
		select {
		case <-next:
			continue
		case <-stopping:
		case <-ctx.Done():
		}
		if cause := a.stopCause(); cause != nil {
			return goneError(a.host().name, a.Identity, cause)
		}
		return context.Cause(ctx)
	}
	return nil
}

// heldTurn is a request as [State.Batch] sees it: a handler that has the turn, or has given it up to share a
// write. activation_turn.go has the rules of turns.
type heldTurn request

// share lets the waiting requests take their turns, so that their changes can join the write of t. The change of t
// must already be queued. share then calls finish, which gets that change written, and reports whether the change
// has an outcome. hasTurn is false if the handler has left the call to another goroutine, and has returned.
//
// share returns the result of finish, in the turn in which the handler continues. The handler's timeout does not
// count the time until then.
func (t *heldTurn) share(finish func(hasTurn bool) bool) bool {
	r := (*request)(t)
	a := r.activation
	yields := !a.keepsTurn(r)
	if r.isNested() {
		// The caller of r holds the turn of another identity. A waiting request may call that identity, and
		// would then wait for r, while r waits for that request.
		yields = false
		a.nestedBatch.Store(r)
		defer a.nestedBatch.CompareAndSwap(r, nil)
	}
	r.timeout.pause()
	defer r.timeout.resume(yields)

	hasTurn := !yields || a.yieldTurn(r)
	if !finish(hasTurn) {
		return false
	}
	// A request that has kept its turn has run the earlier changes before its own. Their handlers continue first.
	if !yields {
		a.yieldToReady(r)
	}
	a.extendStop(r)
	return true
}

// actFor calls the application's code for the change of owner, in the turn of t. The code gets a whole
// Kind.HandlerTimeout of its own, and a search for deadlocks attributes its calls to owner.
func (t *heldTurn) actFor(owner *heldTurn, code func()) {
	timeout := startHandlerTimer((*request)(owner))
	defer timeout.stop()
	t.actsFor.Store((*request)(owner))
	defer t.actsFor.Store(nil)
	code()
}

// passOn gives the turns after t to the requests whose changes t has just run, in that order.
func (t *heldTurn) passOn(next []*heldTurn) { t.activation.markReady(next) }

// hasUnknownValue reports whether a write of a State with jobs has had an unknown outcome.
func (a *Activation) hasUnknownValue() bool {
	_, err := a.withJobsAlarm(time.Time{})
	return err != nil
}

// needsAlarmForJobs reports whether the activation's row has, or may have, a job or a message.
func (a *Activation) needsAlarmForJobs() bool {
	at, err := a.withJobsAlarm(time.Time{})
	return err != nil || !at.IsZero()
}

// withJobsAlarm returns the earlier of the application's deadline and the alarm that the stored jobs need. In both,
// the zero time means none.
func (a *Activation) withJobsAlarm(deadline time.Time) (time.Time, error) {
	if a.cell == nil {
		return deadline, nil
	}
	at, err := a.cell.jobsAlarm()
	jobsAreEarlier := !at.IsZero() && at.Before(deadline)
	if deadline.IsZero() || jobsAreEarlier {
		return at, err
	}
	return deadline, err
}
