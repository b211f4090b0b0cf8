package lookupclient

import (
	"context"

	"github.com/berth/berth/lookupclient/internal/gate"
	"github.com/berth/berth/placement"
)

// Do runs handler inside the activation of id, on the caller's goroutine, and returns its error.
// epoch is the [Placement.Epoch] that the requester sent; zero matches any epoch.
//
// A graceful stop admits no new request, and waits for running handlers for up to
// [Kind.StopTimeout]. Until then it does not affect them: their ctx and a.Context() are not
// canceled, and [Activation.Check] succeeds. A lost lease cancels them immediately. The process can
// be paused at any point, so send a.Epoch with each write.
//
// A call that comes back to a stopping activation from one of its handlers, with that handler's ctx
// or through the routers, is still admitted. If the kind is serial, it gets ErrBusy immediately.
//
// If id is active, Do makes no call to the cluster. Otherwise it looks id up, and starts the
// activation if id is settled on this member, as it is for a kind that settles on placement. Do
// never places id.
//
// Besides the handler's error, Do returns:
//   - An error that wraps [ErrGone] if this member does not own id under that epoch, or the
//     activation is stopping. Pass that on, so that the requester looks up the owner again.
//   - An error that wraps [ErrBusy] if the kind is [Kind.Serial] and the request could not wait
//     for its turn. If it would wait for its own caller, the error is [ErrDeadlock].
//   - An error that wraps [ErrNoSuchIdentity] if the request waited for [Kind.Activate], and that
//     returned it.
//   - A [*PanicError] if the handler panics. The activation then stops, as a crash.
//
// The error matches ErrGone or ErrBusy only if the handler was not started, so a retry is safe. If
// the handler itself returns one of them, for example from a nested [Client.Reach], Do hides that
// from [errors.Is].
func (m *Member) Do(
	ctx context.Context,
	id placement.Identity,
	epoch placement.Epoch,
	handler func(ctx context.Context, a *Activation) error,
) (err error) {
	run := func(r *gate.Request, a *Activation) error { return handler(r, a) }
	return m.serve(ctx, id, epoch, gate.Spec{Class: gate.Call}, run)
}

// Subscribe is like [Member.Do], for a handler that serves a stream for as long as the activation
// lasts. Its ctx is canceled as soon as the activation begins to stop, with the stop's cause, and
// the handler must then return. The stop waits for that. An activation with a subscriber is never
// idle or evicted.
//
// A subscriber takes no turn of a [Kind.Serial] kind, so it runs concurrently with other handlers.
// It must use the activation's state only inside [Activation.Do].
func (m *Member) Subscribe(
	ctx context.Context,
	id placement.Identity,
	epoch placement.Epoch,
	handler func(ctx context.Context, a *Activation) error,
) error {
	run := func(r *gate.Request, a *Activation) error { return handler(r, a) }
	return m.serve(ctx, id, epoch, gate.Spec{Class: gate.Subscriber}, run)
}

// serve implements Do and Subscribe.
func (m *Member) serve(
	ctx context.Context,
	id placement.Identity,
	epoch placement.Epoch,
	spec gate.Spec,
	handler func(*gate.Request, *Activation) error,
) error {
	a, err := m.table.activationFor(ctx, id, epoch)
	if err != nil {
		return err
	}
	if spec.Class == gate.Call {
		m.busy.Observe(id)
		m.loop.requestCounts.Observe(a.Identity) // id may refer to the memory of a request
	}
	return a.serveCaller(ctx, spec, handler)
}
