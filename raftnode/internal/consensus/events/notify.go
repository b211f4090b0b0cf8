package events

import (
	"context"
	"sync/atomic"
)

// notifier wakes readers that wait for events. The writer signals only the Announce goroutine,
// which then wakes all readers. The cost of adding events is therefore independent of the number of
// readers.
type notifier struct {
	added   atomic.Pointer[chan struct{}] // signals the Announce goroutine; nil until it starts
	changed atomic.Pointer[chan struct{}] // closed when events are added; nil if no reader waits
}

func (a *notifier) notify() {
	if added := a.added.Load(); added != nil && a.changed.Load() != nil {
		select {
		case *added <- struct{}{}:
		default: // a signal is already pending
		}
	}
}

// Changed returns a channel that is closed shortly after the next events are added. To avoid
// missing events, call Changed, then read, and only then wait on the channel.
func (r *Ring) Changed() <-chan struct{} {
	for {
		if ch := r.notifier.changed.Load(); ch != nil {
			return *ch
		}
		ch := make(chan struct{})
		if r.notifier.changed.CompareAndSwap(nil, &ch) {
			return ch
		}
	}
}

// Announce wakes waiting readers whenever events are added. It runs until ctx is done.
func (r *Ring) Announce(ctx context.Context) {
	added := make(chan struct{}, 1)
	r.notifier.added.Store(&added)
	for {
		if ch := r.notifier.changed.Swap(nil); ch != nil {
			close(*ch) // on the first iteration, covers events added before Announce started
		}
		select {
		case <-added:
		case <-ctx.Done():
			return
		}
	}
}
