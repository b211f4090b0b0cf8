package lookupclient

import (
	"context"
	"fmt"
	"iter"
	"reflect"
)

// Watch yields the current value, and then the latest after each change. A slow loop skips values. Use it
// to stream the value, or to wait for the result of a job or the reply to a message. Do not modify what a
// value refers to.
//
// The last item has an error: one that wraps [ErrGone] once the activation begins to stop, or the cause of
// ctx. The handler should then return, because the stop waits for it.
//
// Pass the context of a handler or a subscriber: with any other, the error is [ErrInvalid]. A handler
// gives up its turn for the loop, and has a new one afterwards. Inside the loop it is a subscriber: it has
// no [Kind.HandlerTimeout], and may change the value only inside [Activation.Do].
func (s *State[T]) Watch(ctx context.Context, a *Activation) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		if err := s.watch(ctx, a, func(v T) bool { return yield(v, nil) }); err != nil {
			var zero T
			yield(zero, err)
		}
	}
}

// watch returns nil once yield has returned false.
func (s *State[T]) watch(ctx context.Context, a *Activation, yield func(T) bool) error {
	cell, err := s.cellOf(a)
	if err != nil {
		return err
	}
	switch r, inTurn := a.turnOf(ctx); {
	case r == nil && ctx.Value(subscriberKey{a}) != nil:
	case r == nil || !inTurn || cell.writing.Load(): // the wait would keep every change from running
		return fmt.Errorf("%w: watch %v: pass the context of a handler, outside any change", ErrInvalid, a.Identity)
	default:
		cell.hasWatched.Store(true)
		r.timeout.pause()
		defer r.timeout.resume(true)
		a.park(r)
		defer a.unpark(r)
	}

	stopping := a.stopping()
	var last *T
	for {
		written := cell.nextWrite() // before the value, so that no write falls between them
		// A write of only the header is no change. After a failed write, the activation stops.
		if v := cell.value.Load(); v != nil && !reflect.DeepEqual(v, last) {
			if last = v; !yield(*v) {
				return nil
			}
		}
		select {
		case <-written:
			continue
		case <-stopping:
		case <-ctx.Done():
		}
		if cause := a.stopCause(); cause != nil {
			return goneError(a.host().name, a.Identity, cause)
		}
		return context.Cause(ctx)
	}
}

// nextWrite returns a channel that is closed after the next write.
func (c *stateCell[T]) nextWrite() <-chan struct{} {
	for {
		if written := c.written.Load(); written != nil {
			return *written
		}
		c.written.CompareAndSwap(nil, new(make(chan struct{})))
	}
}

func (c *stateCell[T]) notifyWatchers() {
	if written := c.written.Swap(nil); written != nil {
		close(*written)
	}
}

// isInWatch reports whether ctx is that of a handler which is inside the loop of [State.Watch].
func (c *stateCell[T]) isInWatch(ctx context.Context, a *Activation) bool {
	if !c.hasWatched.Load() {
		return false
	}
	r, _ := ctx.Value(requestKey{a}).(*request)
	a.mu.Lock()
	defer a.mu.Unlock()
	return r != nil && r.isParked
}
