package lookupclient

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/lookupclient/internal/ctxlog"
	"github.com/berth/berth/lookupclient/internal/gate"
)

// This file is the activation's side of a State. A State decides what is stored, and the activation decides
// when code may run. So a State knows nothing of requests, their queue or their timers. It uses only withState,
// the field Activation.cell, the methods of stateHost, and the gate.Turn that those return. state_kind.go has the other direction.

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
	a.alarm.mayHaveDeadline = !loaded.isZero
	if loaded.livesInMemory {
		a.livesInMemory.Store(true)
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
		watchCopies:  make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)),
		mayLoadJobs:  host.config.hasJobs() && k.Alarm != nil, // Join sets up both, if the State has jobs by then
		canSend:      host.config.hasJobs() && host.config.post != nil,
	}
}

// stateHost is all that a State needs of one activation, besides the exported methods of [Activation].
type stateHost struct{ a *Activation }

// isForDevelopment reports whether the activation belongs to a unit test, or to a cluster for development.
func (h stateHost) isForDevelopment() bool {
	return !h.a.hasMember() || h.a.host().workHost().IsForDevelopment()
}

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
		_, err := a.alarm.wakeBy(h.writeLifetime(ctx), at)
		return err
	}
	if soonMs := jobrow.AlarmTime(0).UnixMilli(); a.hasMember() && a.kind.Alarm != nil && !a.alarm.bound.Covers(soonMs) {
		a.kind.table.alarms.request(a, soonMs, 0)
	}
	return nil
}

// turnOf reports whether a call with ctx can be inside a turn. If ctx comes from the handler that has the turn,
// turnOf also returns that turn. Otherwise the turn is nil, as in Kind.Deactivate.
func (h stateHost) turnOf(ctx context.Context) (turn *gate.Turn, inTurn bool) {
	turn, inTurn = h.a.gate.TurnOf(ctx)
	return turn, inTurn || (turn == nil && h.a.state() == stateDeactivating)
}

// recordRead makes the running handler keep its turn during its changes.
func (h stateHost) recordRead() { h.a.gate.RecordRead() }

// takeTurn waits for a turn, and calls work in it. Jobs use it for their writes. The turn does not count as a
// use of the activation.
func (h stateHost) takeTurn(ctx context.Context, work func(ctx context.Context, turn *gate.Turn) error) error {
	r := h.a.newRequest(ctx, gate.Spec{Class: gate.JobWrite})
	return h.a.serve(r, func(r *gate.Request, _ *Activation) error { return work(r, r.Turn()) })
}

// isBesideTurns reports whether ctx belongs to code that runs concurrently with the turns: a job, or a handler
// inside the loop of [State.Watch]. A write from there would make the write of the turn's holder fail.
func (h stateHost) isBesideTurns(ctx context.Context) bool {
	return h.a.gate.IsBesideTurns(ctx)
}

// follow runs the loop of [State.Watch]. It calls step, waits until the channel that step has returned is closed,
// and repeats. It returns nil once step has returned nil, and an error once ctx is done or the activation begins
// to stop.
//
// ctx must come from a subscriber or a handler. A handler gives up its turn meanwhile, so that other requests can
// change the value. It cannot do that inside a change, which isInChange indicates.
func (h stateHost) follow(ctx context.Context, isInChange bool, step func() <-chan struct{}) error {
	a := h.a
	turn, inTurn := a.gate.TurnOf(ctx)
	isSubscriber := turn == nil && a.gate.IsInSubscriber(ctx)
	if !isSubscriber {
		if turn == nil || !inTurn || isInChange {
			return fmt.Errorf("%w: watch %v: pass the context of a handler, outside any change", ErrInvalid, a.Identity)
		}
		resume := turn.Park()
		defer resume()
	}

	stopping := a.gate.Closing()
	for next := step(); next != nil; next = step() {
		select {
		case <-next:
			continue
		case <-stopping:
		case <-ctx.Done():
		}
		if cause := a.stopCause(); cause != nil {
			return gate.GoneError(a.host().name, a.Identity, cause)
		}
		return context.Cause(ctx)
	}
	return nil
}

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
