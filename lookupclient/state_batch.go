package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/lookupclient/internal/gate"
)

// Batch is like [State.Update], but shares one write with the other requests that call it. Use it for
// an identity that gets more changes than the storage can write one by one.
//
// Batch ends the handler's turn, lets the waiting requests take theirs, and returns in a new turn.
// Changes run in the order of the calls, each at most once, and possibly on another caller's goroutine.
// Only the later changes of its batch see a change before it is stored. After the write, the handlers
// continue one by one in the same order, before any other request gets a turn. Each gets the value
// after its own change, which it may modify.
//
// A handler that has called [State.Get] shares no write. Its change runs immediately, ahead of those that
// wait, and so gets the value that the handler has read.
//
// Otherwise, other requests change the value during the call, so:
//   - Decide inside change, and hold no lock.
//   - Inside change, read only v. Get lacks the earlier changes of the batch.
//   - Base no write on the result, which lacks the later changes of the batch. "If the room is now
//     empty, Delete" would erase them. Set *v to the zero value inside change instead.
//   - Make further changes with Batch too, if the handlers' order matters. Update keeps the turn, so
//     it returns before the remaining handlers of the batch continue.
//   - Keep the work after Batch short. Other requests and a stop wait for that of the whole batch.
//
// Pass the handler's context. With a subscriber's context, even inside [Activation.Do], or outside a
// turn, Batch returns [ErrInvalid]. With any other context, or in [Kind.Deactivate], it acts as Update.
// Call [Activation.WakeBy] inside change: a handler that has already called it writes without waiting.
// So does the handler of a call from a serial identity. Both still continue in their order.
//
// Write gets the context values of one caller. As with Update, a canceled context does not withdraw
// a change, and a graceful stop waits for it: see [Kind.StopTimeout].
//
// The errors are those of Update. A change that fails or panics affects no other, and neither does one
// whose value package sqlstate cannot store. If the write fails, each of its changes gets that error.
// The error of a change that has seen one of those becomes [ErrNotWritten].
//
// A batch ends with [Kind.MaxQueued] changes, or once their copies of the value take 32 MiB. A change
// that has not run within [Kind.QueueTimeout] fails with ErrNotWritten.
func (s *State[T]) Batch(ctx context.Context, a *Activation, change func(v *T) error) (T, error) {
	return s.batch(ctx, a, func(v *T, h *jobrow.Header) (*jobrow.Header, error) { return h, change(v) })
}

func (s *State[T]) batch(ctx context.Context, a *Activation, change rowEdit[T]) (T, error) {
	var zero T
	cell, err := s.cellOf(a)
	if err != nil {
		return zero, err
	}
	turn, inTurn := cell.host.turnOf(ctx)
	if !inTurn || cell.writing.Load() {
		return zero, outsideTurnError(a)
	}
	if turn == nil {
		return s.update(ctx, a, change)
	}
	own := &batchedChange[T]{turn: turn, apply: change, followsRead: turn.HasRead(), needsCopy: true}
	if own.followsRead {
		cell.warnIfBusy(turn)
	}
	return cell.await(ctx, own)
}

// runInBatch is like [State.Batch] for the turn of a job. The caller must not modify the result.
func (c *stateCell[T]) runInBatch(ctx context.Context, turn *gate.Turn, change rowEdit[T]) (T, error) {
	return c.await(ctx, &batchedChange[T]{turn: turn, apply: change})
}

// await queues the change of the handler that has the turn, and returns its result in the turn in which that
// handler continues. If no other request has run the change by the time the handler has the turn again, the handler
// runs the batch itself.
func (c *stateCell[T]) await(ctx context.Context, own *batchedChange[T]) (zero T, _ error) {
	turn := own.turn
	own.queuedAt, own.done = time.Now(), make(chan struct{})
	// The change must not run yet. An Update could come before its write, or an alarm after its WakeBy.
	c.pending.push(own)
	defer c.pending.remove(own) // Write may panic in an earlier batch
	isDone := turn.Share(own.followsRead, func(mayWrite bool) bool {
		for mayWrite && !own.isDone() {
			mayWrite = c.runBatch(ctx, turn)
		}
		if !mayWrite && c.pending.remove(own) {
			return false
		}
		<-own.done
		return true
	})
	if !isDone {
		return zero, outsideTurnError(c.activation)
	}
	if own.panicked != nil {
		panic(own.panicked)
	}
	return own.value, own.err
}

// batchedChange is one call of Batch.
type batchedChange[T any] struct {
	turn     *gate.Turn // of the caller
	apply    rowEdit[T]
	queuedAt time.Time
	// followsRead indicates that the caller has decided from the stored value. So the change runs before all others
	// that are pending. It also gets its own write, because its handler must continue before theirs.
	followsRead bool
	needsCopy   bool // the caller may modify the resulting value

	done     chan struct{} // closed when the fields below are final
	value    T
	header   *jobrow.Header // after the change
	err      error
	panicked any
}

// errChangeNoReturn is the error of a change that has panicked or called runtime.Goexit.
var errChangeNoReturn = errors.New("the change did not return")

func (c *batchedChange[T]) isDone() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// finish makes the outcome final.
func (c *batchedChange[T]) finish(err error) {
	if c.err = err; err != nil {
		var zero T
		c.value = zero
	}
	close(c.done)
}

// notWrittenError is the error of a change that another's failure has kept from being written. It does
// not wrap the cause, whose own outcome may be unknown.
func notWrittenError(a *Activation, cause error) error {
	return fmt.Errorf("write %v: %w: %v", a.Identity, ErrNotWritten, cause)
}

// changeQueue holds the changes that have not run. It needs a mutex only because a handler may return
// while another goroutine is still in Batch, as under http.TimeoutHandler.
type changeQueue[T any] struct {
	mu      sync.Mutex
	changes []*batchedChange[T]
}

func (q *changeQueue[T]) push(c *batchedChange[T]) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if c.followsRead {
		q.changes = slices.Insert(q.changes, 0, c)
	} else {
		q.changes = append(q.changes, c)
	}
}

// pop removes and returns the next change, or nil. isLast indicates that no further change may share its write.
func (q *changeQueue[T]) pop() (c *batchedChange[T], isLast bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.changes) == 0 {
		return nil, true
	}
	c = q.changes[0]
	q.changes[0] = nil // or the array would retain its value
	q.changes = q.changes[1:]
	return c, len(q.changes) == 0 || c.followsRead
}

// remove reports whether c was still in the queue.
func (q *changeQueue[T]) remove(c *batchedChange[T]) bool {
	if c.isDone() {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.Index(q.changes, c)
	if i >= 0 {
		q.changes = slices.Delete(q.changes, i, i+1)
	}
	return i >= 0
}
