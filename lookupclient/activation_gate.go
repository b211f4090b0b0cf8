package lookupclient

import (
	"context"

	"github.com/berth/berth/lookupclient/internal/gate"
	"github.com/berth/berth/lookupclient/internal/leaseclock"
	"github.com/berth/berth/placement"
)

// This file connects an activation to its gate, which admits the requests and gives them their turns.

// newGateConfig returns the limits for the gates of a kind. k must have its defaults.
func newGateConfig(k Kind, host *activationHost) gate.Config {
	return gate.Config{
		Member:                   host.name,
		Serial:                   k.Serial,
		MaxQueued:                k.MaxQueued,
		QueueTimeout:             k.QueueTimeout,
		HandlerTimeout:           k.HandlerTimeout,
		StopTimeout:              k.StopTimeout,
		HasDefaultHandlerTimeout: k.hasDefaultHandlerTimeout,
		WatchDeadlock:            host.deadlocks.Watch,
	}
}

func (a *Activation) newRequest(ctx context.Context, spec gate.Spec) *gate.Request {
	return gate.NewRequest(ctx, gateOwner{a}, spec)
}

// closeGate closes the gate. If no handler is running, it also cancels the activation's context.
func (a *Activation) closeGate(cause error) {
	if isEmpty := a.gate.Close(cause); isEmpty {
		a.scope.Cancel(a.gate.Cause())
	}
}

// gateOwner implements [gate.Owner]. The methods cannot be those of Activation, where they would be public.
type gateOwner struct{ a *Activation }

func (o gateOwner) Gate() *gate.Gate             { return &o.a.gate }
func (o gateOwner) Config() *gate.Config         { return &o.a.kind.gateConfig }
func (o gateOwner) Identity() placement.Identity { return o.a.Identity }
func (o gateOwner) Epoch() placement.Epoch       { return o.a.Epoch }
func (o gateOwner) Scope() *leaseclock.Scope     { return &o.a.scope }
func (o gateOwner) HasCrashed() bool             { return isCrash(o.a.gate.Cause()) }

func (o gateOwner) OnUse()              { o.a.kind.recent.touch(o.a) }
func (o gateOwner) OnStuck(cause error) { o.a.stopAsCrash(cause) }

// OnUnused stops the activation now, because the loop's next tick could find the next request running.
func (o gateOwner) OnUnused() {
	kind := o.a.kind
	o.a.host().post(func() { kind.table.stops.passivate(kind) })
}

// OnEmpty lets the stop continue. If the member has given up on the stop, only Kind.Deactivate remains to be called.
func (o gateOwner) OnEmpty(isAbandoned bool) {
	a := o.a
	if !isAbandoned {
		a.host().post(func() { a.kind.table.advanceStop(a) })
	} else if a.kind.Deactivate != nil {
		go a.deactivate(a.scope.Context())
	}
}

func (o gateOwner) OnProgress() {
	o.a.host().post(func() { o.a.kind.table.restartStopWait(o.a) })
}

func (o gateOwner) ReportBusy(status gate.QueueStatus, err error) {
	o.a.host().warnings.identityBusy(o.a.Identity, status, err)
}

func (o gateOwner) ReportTimeout(message string, cause error) {
	o.a.host().warnings.callbackFailed(message, o.a.Identity, cause)
}
