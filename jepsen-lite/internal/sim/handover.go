package sim

import (
	"context"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
)

// memberClient opens the client of a member, and counts the identities that it hands over.
func (w *world) memberClient(name string) *lookupclient.Client {
	if w.HandOver == 0 {
		return w.client(name)
	}
	config := w.clientConfig(name)
	config.Hooks.Place = func(p lookupclient.Placement, created bool, _ error, _ time.Duration) {
		if created && p.Identity.Kind == history.CounterKind { // a member places no counter otherwise
			w.handedOver.Add(1)
		}
	}
	return mustOpen(config)
}

// withSubscribers gives most activations of k a subscriber, so that their member hands them over. The
// others still become idle.
//
// Only counters may be busy, because the history must have each call that places one of the other kinds.
func (w *world) withSubscribers(name string, k lookupclient.Kind) lookupclient.Kind {
	awaitStop := func(ctx context.Context, _ *lookupclient.Activation) error {
		<-ctx.Done()
		return nil
	}
	k.Run = func(a *lookupclient.Activation) {
		w.mu.Lock()
		m := w.members[name]
		w.mu.Unlock()
		if m != nil && w.drawInt(4) > 0 {
			_ = m.Subscribe(a.Context(), a.Identity, a.Epoch, awaitStop) // it fails if a stops first
		}
		<-a.Context().Done()
	}
	return k
}
