package lookupclient

import (
	"context"

	"github.com/berth/berth/lookupclient/internal/gate"
)

// This file runs the attempts of jobs and messages inside their activation, in a Go service and behind the agent.
//
// A stored message cannot be canceled. So it must never hold for good what its own delivery needs:
//
//   - Room for its receiver. A delivery that fails is no use of its sender, which becomes idle and gives up its
//     share of the member's capacity. The alarm wakes the sender again, and leaves room when it does.
//   - An alarm for its receiver's reply. The leader keeps a reserve of alarms for work that is already stored.

// Hold runs an attempt as a request of the activation. That request takes no turn, has no
// HandlerTimeout, and keeps the activation from being idle only while it runs.
func (k hostedKey) Hold(ctx context.Context, isDelivery bool, work func(ctx context.Context) error) error {
	a := k.a
	if err := a.awaitConfirmation(ctx); err != nil {
		return err
	}
	spec := gate.Spec{Class: gate.Job}
	if isDelivery {
		spec.Class = gate.Delivery
	}
	return a.serve(a.newRequest(ctx, spec), func(r *gate.Request, _ *Activation) error {
		if !isDelivery {
			defer a.alarm.beginStoredWork()()
		}
		err := work(r)
		if isDelivery && err == nil {
			r.RecordUse()
		}
		return err
	})
}

func (k hostedKey) BeginDelivery() (end func()) { return k.a.alarm.beginStoredWork() }
