package lookupclient

import (
	"context"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/lookupclient/internal/deepcopy"
	"github.com/berth/berth/lookupclient/internal/gate"
)

// This file applies the pending changes of State.Batch and writes their result, all in one turn.

// batchBytesMax limits the copies of a batch. Each caller needs its own.
const batchBytesMax = 32 << 20

// batch is the changes that share one write.
type batch[T any] struct {
	cell       *stateCell[T]
	activation *Activation
	runner     *gate.Turn // has the turn

	// changes wait for the write. The first has succeeded, and all others have seen its result.
	changes []*batchedChange[T]
	last    *batchedChange[T] // the last of them that has succeeded
	written T                 // the value as last has left it
	bytes   int

	running *batchedChange[T] // taken from the queue, and not yet finished or in changes
}

// runBatch finishes some pending changes in the turn of runner, and gives their requests the next
// turns. It reports false if another write is in progress.
func (c *stateCell[T]) runBatch(ctx context.Context, runner *gate.Turn) bool {
	if !c.writing.CompareAndSwap(false, true) {
		return false
	}
	defer c.writing.Store(false)
	var callers []*gate.Turn
	defer func() { runner.PassOn(callers) }() // also if Write panics
	b := &batch[T]{cell: c, activation: c.activation, runner: runner}
	defer b.abandon()
	for range c.kind.batchSizeMax {
		change, isLast := c.pending.pop()
		if change == nil {
			break
		}
		callers = append(callers, change.turn)
		b.running = change
		mayContinue := b.add(ctx, change, isLast)
		b.running = nil
		if !mayContinue || isLast || b.bytes >= batchBytesMax {
			break
		}
	}
	_ = b.write(ctx) // the changes get the error
	return true
}

// add runs a change, and reports whether more may share its write.
func (b *batch[T]) add(ctx context.Context, c *batchedChange[T], isLast bool) bool {
	before, err := b.latest()
	if timeout := b.cell.kind.queueTimeout; err == nil && time.Since(c.queuedAt) > timeout {
		err = fmt.Errorf("the change waited for %v", timeout)
	}
	if err != nil {
		c.finish(fmt.Errorf("write %v: %w: %w", b.activation.Identity, ErrNotWritten, err))
		return true
	}
	after, size := deepcopy.WithSize(before)
	b.call(c, before, &after)
	switch {
	case c.err != nil && b.last == nil: // it has seen only what is stored
		c.finish(c.err)
		return true
	case c.err != nil:
		b.changes = append(b.changes, c)
		return true
	case isLast && b.last == nil: // it shares nothing, so it costs no more than Update
		b.accept(c, after)
		return false
	}

	kept, encodedSize, ok := b.preview(c, after)
	if ok {
		c.value = kept
		b.bytes += size + encodedSize
	} else if err := b.write(ctx); err != nil { // the storage may reject c, so c gets its own write
		c.finish(notWrittenError(b.activation, err))
		return false
	}
	b.accept(c, after)
	return ok
}

func (b *batch[T]) accept(c *batchedChange[T], after T) {
	b.changes = append(b.changes, c)
	b.last = c
	b.written = after
}

// latest returns the value for the next change, or why no change may run.
func (b *batch[T]) latest() (v T, _ error) {
	if b.last != nil {
		return b.last.value, nil
	}
	stored := b.cell.value.Load()
	if stored == nil {
		return v, errStateUnknown
	}
	return *stored, b.activation.Check()
}

// latestHeader returns the header for the next change.
func (b *batch[T]) latestHeader() *jobrow.Header {
	if b.last != nil {
		return b.last.header
	}
	return b.cell.storedHeader()
}

// call runs a change on v, which is a copy of before. A panic is kept for its own caller, whose middleware may
// recover it.
func (b *batch[T]) call(c *batchedChange[T], before T, v *T) {
	defer func() {
		if c.panicked = recover(); c.panicked != nil { // the repeated panic lacks this stack
			b.cell.kind.logger().Error("change panicked",
				"identity", b.activation.Identity.String(), "error", c.panicked, stackKey, string(debug.Stack()))
			c.err = errChangeNoReturn
		}
	}()
	b.runner.ActFor(c.turn, func() {
		c.header, c.err = c.apply(v, b.latestHeader())
		if c.err == nil {
			c.err = b.cell.checkUnexported(before, *v)
		}
		if c.err == nil {
			*v = b.cell.restoreKept(before, *v)
		}
	})
}

// preview returns the value that a write would keep, so that each change gets the value that it would
// get from Update. ok is false if only a write can tell.
func (b *batch[T]) preview(c *batchedChange[T], after T) (kept T, size int, ok bool) {
	defer func() { _ = recover() }() // the write repeats a panic of the application's JSON methods
	b.runner.ActFor(c.turn, func() {
		state := b.cell.state
		stored, storedSize, err := state.store().Preview(after)
		if err == nil {
			kept, size, ok = state.valueToKeep(b.activation, after, stored), storedSize, true
		}
	})
	return kept, size, ok
}

// write stores the result of the changes so far, if there are any, and finishes them.
func (b *batch[T]) write(ctx context.Context) (err error) {
	if b.last == nil {
		return nil
	}
	err = fmt.Errorf("write %v: %w: Write has panicked", b.activation.Identity, ErrOutcomeUnknown)
	defer func() { b.finish(err) }()
	b.last.value, err = b.cell.commit(ctx, b.written, b.last.header, true)
	if b.last.needsCopy { // only the last value stays in memory, and each earlier one is already a copy
		b.last.value = deepcopy.Of(b.last.value)
	}
	return err
}

// finish gives each change its outcome after a write, and empties the batch.
func (b *batch[T]) finish(writeErr error) {
	for _, c := range b.changes {
		switch {
		case writeErr == nil:
			c.finish(c.err)
		case c.err == nil:
			c.finish(writeErr)
		default: // "sold out" may be false if the earlier sales were not stored
			c.finish(notWrittenError(b.activation, writeErr))
		}
	}
	b.changes = nil
	b.last = nil
}

// abandon finishes the changes that remain if a panic or runtime.Goexit ends the batch.
func (b *batch[T]) abandon() {
	if b.running != nil {
		err := notWrittenError(b.activation, errChangeNoReturn)
		b.running.finish(err)
		b.finish(err)
	}
}
