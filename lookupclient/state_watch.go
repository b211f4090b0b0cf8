package lookupclient

import (
	"cmp"
	"context"
	"iter"
	"reflect"

	"github.com/berth/berth/lookupclient/internal/deepcopy"
)

// Watch yields the current value, and then the latest value after each change. If the loop is slower than the
// changes, it skips values. Use Watch to stream the value to a client, or to wait for the result of a job or
// the reply to a message. Each value is a copy, which the loop may modify.
//
// Unless the loop ends first, the last item has an error. That error wraps [ErrGone] once the activation
// begins to stop, and is otherwise the cause of ctx. The handler should then return, because a stop waits for
// it.
//
// Pass the context of a handler or a subscriber. With any other context, the error is [ErrInvalid]. A handler
// gives up its turn during the loop, so that other requests can change the value, and gets a new turn
// afterwards. Inside the loop, the handler counts as a subscriber: it has no [Kind.HandlerTimeout], and may
// change the value only inside [Activation.Do]. The last value may be out of date after the loop, so a handler
// that decides from it calls [State.Get] again.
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
	var last *T
	return cell.host.follow(ctx, cell.writing.Load(), func() <-chan struct{} {
		// The channel is taken before the value is read, so that no write can fall between the two.
		written := cell.nextWrite()
		v := cell.value.Load()
		// The value is nil after a failed write, which also stops the activation. It is unchanged after a write
		// that has changed only the jobs or messages.
		if v == nil || reflect.DeepEqual(v, last) {
			return written
		}
		var copied T
		last, copied = cell.copyForWatcher(v)
		if !yield(copied) {
			return nil
		}
		return written
	})
}

// copyForWatcher returns the latest value, which is no older than seen, and a copy of it.
//
// One write wakes all watchers. If many copied a large value concurrently, they would take all processors from the
// requests. So they queue for half of the processors, and skip the values that are replaced meanwhile.
func (c *stateCell[T]) copyForWatcher(seen *T) (latest *T, copied T) {
	c.kind.watchCopies <- struct{}{}
	defer func() { <-c.kind.watchCopies }()
	latest = cmp.Or(c.value.Load(), seen)
	return latest, deepcopy.Of(*latest)
}

// nextWrite returns a channel that is closed after the next write. All watchers share that channel, and a
// write without watchers needs none.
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
