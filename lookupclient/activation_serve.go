package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient/internal/gate"
)

// This file runs a handler inside an activation, on the caller's goroutine, and turns the handler's panic
// into a crash of the activation. Package gate decides whether and when the handler may start.

// ErrBusy indicates that [Member.Do] did not start the handler, because the activation of a
// [Kind.Serial] kind was busy with other requests, or a stopping one waits for the caller itself.
var ErrBusy = gate.ErrBusy

// ErrDeadlock is the [ErrBusy] of a call that would wait for its own caller, because handlers of
// serial kinds call each other in a cycle. One call of the cycle gets it, after about 250ms, and the
// others continue once its caller has returned. A call is attributed to the handler whose context it
// uses, except through [context.WithoutCancel]. If the cluster has no leader, the calls wait for
// [Kind.QueueTimeout] instead.
var ErrDeadlock = gate.ErrDeadlock

// PanicError is a panic that the member recovered from a handler or from a callback of a [Kind].
type PanicError struct {
	// Value is the argument of panic, and Stack is the goroutine's stack at that moment.
	Value any
	Stack []byte
}

func (e *PanicError) Error() string { return safetext.Line(fmt.Sprintf("panic: %v", e.Value)) }

// Do runs handler like a request of [Member.Do] for this activation, and returns the same errors.
// It takes a turn if the kind is [Kind.Serial], and a graceful stop waits for it. Use it for work
// that starts inside the process: a timer, [Kind.Run], or a message of a subscriber's stream. It
// does not restart [Kind.IdleTimeout].
//
// Do waits until the cluster has confirmed the activation, so [Kind.Activate] must not wait for it.
// Once the activation has begun to stop, the error wraps [ErrGone]. A graceful stop cancels a
// subscriber's context, but not that of a handler which the subscriber has already started with it.
//
// A subscriber whose client has gone may pass its canceled context to clean up. That call still
// waits for its turn, for up to [Kind.QueueTimeout], even if the queue is full.
func (a *Activation) Do(ctx context.Context, handler func(ctx context.Context, a *Activation) error) error {
	if err := a.awaitConfirmation(ctx); err != nil {
		return err
	}
	if a.gate.IsInSubscriber(ctx) && ctx.Err() == nil {
		var release func()
		ctx, release = a.outlastStop(ctx)
		defer release()
	}
	a.warnIfDroppedByDefault()
	run := func(r *gate.Request, a *Activation) error { return handler(r, a) }
	return a.serve(a.newRequest(ctx, gate.Spec{Class: gate.Internal}), run)
}

// outlastStop returns the context for a handler that a subscriber starts. A graceful stop cancels the
// subscriber's context, parent, but must let running handlers finish. So the result ignores a cancellation of
// parent once the activation has begun to stop. It keeps parent's deadline.
func (a *Activation) outlastStop(parent context.Context) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	cancelTimer := func() {}
	if deadline, ok := parent.Deadline(); ok {
		ctx, cancelTimer = context.WithDeadline(ctx, deadline)
	}
	stopWatch := context.AfterFunc(parent, func() {
		if a.stopCause() == nil && parent.Err() != context.DeadlineExceeded {
			cancel(context.Cause(parent))
		}
	})
	return ctx, func() {
		stopWatch()
		cancelTimer()
		cancel(nil)
	}
}

// awaitConfirmation waits until the cluster has confirmed the activation, or the activation has ended. The
// wait is usually short: a requester can see the settled placement a few milliseconds before the member does.
// It fails only if ctx is done first.
func (a *Activation) awaitConfirmation(ctx context.Context) error {
	if a.owner.Load() {
		return nil
	}
	select {
	case <-a.confirmation():
	case <-a.scope.Context().Done():
	case <-ctx.Done():
		return gate.GoneError(a.host().name, a.Identity, context.Cause(ctx))
	}
	return nil
}

// requestHandler is the code of a request. r is also its context.
type requestHandler = func(r *gate.Request, a *Activation) error

// serveCaller runs the handler of a request from outside the activation.
func (a *Activation) serveCaller(ctx context.Context, spec gate.Spec, handler requestHandler) error {
	if host := a.host(); host.config.HandOver != 0 && spec.Class == gate.Call {
		a.uses.add(host.now())
	}
	return a.serve(a.newRequest(ctx, spec), handler)
}

// serve waits until the activation admits the request r, and then calls handler with r as its context. It
// returns the reason for a rejection, the handler's error, or a [*PanicError].
func (a *Activation) serve(r *gate.Request, handler requestHandler) (err error) {
	ctx, isSubscriber := r.Parent, !r.Class().TakesTurns()
	defer r.Close()
	timer := a.kind.metrics.timeRequest(isSubscriber)
	err = r.Admit()
	timer.admitted(ctx, err)
	if err != nil {
		return err
	}
	defer r.Finish()
	// A stop cancels a subscriber, so a subscriber's duration says nothing about how long a stop would wait.
	if saves := a.kind.saves; saves != nil && !isSubscriber {
		defer saves.recordHandler(time.Now())
	}
	r.StartTimeout()
	defer r.StopTimeout()
	defer func() {
		x := recover()
		if x != nil {
			err = a.crash(x)
		}
		timer.finished(ctx, err, x != nil)
	}()
	if err = handler(r, a); err != nil && (errors.Is(err, ErrGone) || errors.Is(err, ErrBusy)) {
		return handlerError{err}
	}
	if err == nil && !a.served.Load() {
		a.served.Store(true)
	}
	return err
}

// crash stops the activation after a callback has panicked with value. The deferred function that
// recovered the panic must call it, so that the stack is still that of the panic.
func (a *Activation) crash(value any) error {
	stack := debug.Stack()
	err := &PanicError{Value: value, Stack: stack}
	a.stopAsCrash(err)
	a.host().logPanic(a.Identity, err, stack)
	return err
}

// stopAsCrash stops the activation after a panic or a handler's timeout, and records err as its failure.
func (a *Activation) stopAsCrash(err error) {
	text := err.Error()
	a.failure.CompareAndSwap(nil, &text)
	a.requestStop(err)
	a.closeGate(err) // requestStop does nothing once the lease has expired
	a.gate.AbortJobs(err)
	if !isPanic(a.gate.Cause()) {
		// A stop may have begun earlier for another cause. Kind.Deactivate must still learn of the crash, or
		// it would save a change that is half made.
		a.gate.ReplaceCause(err)
	}
}

// isCrash reports whether the cause of a stop may have left a change half made.
func isCrash(cause error) bool { return isPanic(cause) || errors.Is(cause, ErrHandlerTimeout) }

func isPanic(cause error) bool {
	_, ok := cause.(*PanicError)
	return ok
}

// handlerError wraps an ErrGone or ErrBusy that a handler has returned, for example from a nested call. Those
// errors tell a requester that the handler has not started, and so invite a retry. A handlerError therefore
// matches everything that err matches, except for those two.
type handlerError struct{ err error }

func (e handlerError) Error() string { return e.err.Error() }

func (e handlerError) As(target any) bool { return errors.As(e.err, target) }

func (e handlerError) Is(target error) bool {
	return target != ErrGone && target != ErrBusy && errors.Is(e.err, target)
}
