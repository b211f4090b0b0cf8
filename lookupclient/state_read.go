package lookupclient

import (
	"fmt"

	"github.com/berth/berth/lookupclient/internal/deepcopy"
	"github.com/berth/berth/lookupclient/internal/gate"
)

// This file reads the value in memory. That value is never modified: each write replaces it.

// Get returns a copy of the value that a last loaded or wrote. The caller may modify the copy, which stores
// nothing.
//
// A handler may decide from the result. No other update comes between its Get and its [State.Change], because
// the handler then keeps its turn, and gets a write of its own. On a busy identity, use [State.Peek] instead.
//
// Get returns [ErrInvalid] if the kind of a does not come from s.Kind, and another error after a failed write.
func (s *State[T]) Get(a *Activation) (T, error) {
	v, err := s.Peek(a)
	if err != nil {
		return v, err
	}
	a.cell.(*stateCell[T]).host.recordRead() // Peek has checked the type
	return deepcopy.Of(v), nil
}

// Peek is a cheaper [State.Get], for a large value or a busy identity. It has the errors of Get, and two rules:
//   - Do not modify what the result refers to. It is the owner's own value, and the next write would store that.
//   - Other updates may come between Peek and [State.Change], which still shares its write. So check only what may
//     be out of date, such as who owns a cart, and decide the rest inside the change.
func (s *State[T]) Peek(a *Activation) (T, error) {
	var zero T
	cell, err := s.cellOf(a)
	if err != nil {
		return zero, err
	}
	v := cell.value.Load()
	if v == nil {
		return zero, fmt.Errorf("%v: %w", a.Identity, errStateUnknown)
	}
	return *v, nil
}

// busyWaitingMin is how many requests must wait for an identity before a shared write is worth a warning.
const busyWaitingMin = 32

// warnIfBusy logs, once for each kind, that a read has kept a handler from sharing its write with many others.
func (c *stateCell[T]) warnIfBusy(reader *gate.Turn) {
	if c.kind.warnedOfBusyReads.Load() {
		return
	}
	waiting := reader.CountWaiting()
	isBusy := waiting >= min(busyWaitingMin, c.kind.batchSizeMax)
	if isBusy && !c.kind.warnedOfBusyReads.Swap(true) {
		const message = "a busy identity cannot share its writes, because a handler calls Get before Change; " +
			"decide inside the change, and read with State.Peek"
		id := c.activation.Identity
		c.kind.logger().Warn(message, "kind", id.Kind, "identity", id.String(), "waiting", waiting)
	}
}
