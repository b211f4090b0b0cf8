package lookupclient

import (
	"context"
	"time"

	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient/internal/gate"
)

// privateActivation is what the routers and package sqlstate need of an [Activation], beyond its exported
// methods. They get it from [private.Of].
type privateActivation struct{ a *Activation }

type activationView = private.View[privateActivation]

// For returns the view of a.
func (privateActivation) For(a *Activation) privateActivation { return privateActivation{a} }

// Lifetime returns the same context as [Activation.Context]. That method assumes that the application will use
// the context after its request, and so turns off the default of [Kind.IdleTimeout]. Lifetime leaves it on.
func (p privateActivation) Lifetime() context.Context { return p.a.scope.Context() }

// StopBegun returns the same channel as [Activation.Stopping], but leaves the default of [Kind.IdleTimeout] on.
func (p privateActivation) StopBegun() <-chan struct{} { return p.a.gate.Closing() }

// LeaseLeft is [Activation.LeaseLeft].
func (p privateActivation) LeaseLeft() time.Duration { return p.a.LeaseLeft() }

// Discard stops an activation whose row has lost a confirmed write. Unlike [Activation.Stop], it gives the running jobs
// no time, because they can store no result.
func (p privateActivation) Discard() { p.a.requestStop(ErrStopped) }

// AddSockets changes the number of the activation's upgraded connections, such as WebSockets. A stop closes
// them, so the default of [Kind.IdleTimeout] does not stop an activation that has any.
func (p privateActivation) AddSockets(delta int32) { p.a.sockets.Add(delta) }

// HasQueue reports whether a request is waiting for its turn. The kind must be serial, and the caller must be
// the running handler, which the gate counts too.
func (p privateActivation) HasQueue() bool { return p.a.gate.HasQueue() }

// Hold counts as a subscriber of the activation until release is called, so that the activation is neither idle
// nor evicted. Hold fails if the activation is stopping.
func (p privateActivation) Hold() (release func(), err error) {
	r := p.a.newRequest(context.Background(), gate.Spec{Class: gate.Subscriber})
	if err := r.Admit(); err != nil {
		return nil, err
	}
	return r.Finish, nil
}
