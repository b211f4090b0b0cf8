package lookupclient

import (
	"cmp"
	"context"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	routing "github.com/berth/berth/lookupclient/internal/route"
	"github.com/berth/berth/placement"
)

func init() {
	routing.HostOf = func(member any) routing.Host { return routerHost{member.(*Member)} }
	routing.ContextOf = func(a routing.Activation) context.Context { return a.(*Activation).scope.Context() }
	routing.StoppingOf = func(a routing.Activation) <-chan struct{} { return a.(*Activation).stopping() }
	routing.AddSockets = func(a routing.Activation, delta int32) { a.(*Activation).addSockets(delta) }
}

// routerHost implements [routing.Host] for the routers that serve a member's requests.
type routerHost struct{ m *Member }

func (h routerHost) IsSerial(kind string) bool { return h.m.config.Kinds[kind].Serial }

func (h routerHost) NeedsProgress(kind string) bool {
	k := h.m.config.Kinds[kind]
	return k.HandlerTimeout != 0 || k.Deactivate != nil
}

func (h routerHost) StoreCheck() func(context.Context) error {
	var checks []func(context.Context) error
	for _, k := range h.m.config.Kinds {
		if !k.isStored() || k.state.storeCheck() == nil {
			return nil
		}
		checks = append(checks, k.state.storeCheck())
	}
	return func(ctx context.Context) error {
		for _, check := range checks {
			if err := check(ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

func (h routerHost) QueueTimeout(kind string) time.Duration {
	return cmp.Or(h.m.config.Kinds[kind].QueueTimeout, defaultQueueTimeout)
}

func (h routerHost) HasQueue(activation routing.Activation) bool {
	a := activation.(*Activation)
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.gate.count > 1
}

func (h routerHost) Hold(activation routing.Activation) (release func(), err error) {
	a := activation.(*Activation)
	r := newRequest(context.Background(), a, modeSubscriber)
	if err := a.admit(r); err != nil {
		return nil, err
	}
	return func() { a.finish(r) }, nil
}

func (h routerHost) AddRelayed(delta int64) { h.m.relayed.Add(delta) }

// awaitRelayed waits until the relayed streams have finished, or the linger has ended.
func (h routerHost) awaitRelayed(ctx context.Context) {
	for h.m.relayed.Load() > 0 && h.IsLingering() {
		if routing.DeadlineIsNear(ctx) || !ctxtime.Wait(ctx, routing.DrainPollInterval) {
			h.m.EndLinger()
		}
	}
}

func (h routerHost) IsLingering() bool {
	leave := h.m.firstLeave.Load()
	return leave != nil && !h.m.endLingerRequested.Load() && time.Since(leave.began) < h.m.config.Linger
}

func (h routerHost) Stopping(ctx context.Context, id placement.Identity, epoch placement.Epoch) (<-chan struct{}, error) {
	a, err := h.m.activationFor(ctx, id, epoch)
	if err != nil {
		return nil, err
	}
	return a.stopping(), nil
}
