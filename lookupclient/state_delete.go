package lookupclient

import (
	"context"
	"reflect"
	"slices"
	"sync"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/lookupclient/internal/deepcopy"
	"github.com/berth/berth/placement"
)

// This file deletes a value, and takes care of the data that must outlast the deletion.

// Delete is [State.Update] to the zero value. The storage keeps the epoch, so an earlier owner still
// cannot write. The receipts of a sqlstate.Once move to their table, which takes a second write.
//
// Delete cancels the identity's jobs. The messages that it has sent still arrive, and none that it has
// received is applied again.
func (s *State[T]) Delete(ctx context.Context, a *Activation) error {
	cell, err := s.cellOf(a)
	if err != nil {
		return err
	}
	_, err = s.replace(ctx, a, true, func(current T, h *jobrow.Header) (T, *jobrow.Header, error) {
		return cell.delete(current), h.WithoutJobs(), nil
	})
	return err
}

// delete returns what a change must store to delete the value.
func (c *stateCell[T]) delete(current T) T {
	c.mayBeDeleted = true
	return c.state.deleted(c.activation.Identity, current)
}

// deleted returns what a deletion leaves of a value.
func (s *State[T]) deleted(id placement.Identity, current T) (rest T) {
	keepersMu.RLock()
	keepers := s.keepers
	keepersMu.RUnlock()
	for _, keep := range keepers {
		keep(id, &current, &rest)
	}
	return rest
}

// keepersMu guards the keepers, restorers and movers of all States, because a State may be copied until Kind is called.
var keepersMu sync.RWMutex

// KeepOnDelete adds a function that copies what must outlast [State.Delete] from the old value to the new
// one. It must not modify the old value. sqlstate.OpenOnce calls it for its receipts.
func (s *State[T]) KeepOnDelete(keep func(id placement.Identity, from, to *T)) {
	keepersMu.Lock()
	defer keepersMu.Unlock()
	s.keepers = append(slices.Clip(s.keepers), keep)
}

// keptRestorer returns after, with the data of before that a change has removed but must not erase. It reports
// whether there was any. It must not modify what before refers to.
type keptRestorer[T any] = func(a *Activation, before, after T) (_ T, isRestored bool)

// restoreKept returns what to store for the result of a change. A change that replaces the whole value must not erase
// what even a deletion keeps. If the change has also left nothing else, it ends as a deletion does, with an empty row.
func (c *stateCell[T]) restoreKept(before, after T) T {
	keepersMu.RLock()
	restorers := c.state.restorers
	keepersMu.RUnlock()
	for _, restore := range restorers {
		if restored, ok := restore(c.activation, before, after); ok {
			c.mayBeDeleted = c.mayBeDeleted || isZeroValue(after)
			after = restored
		}
	}
	return after
}

func isZeroValue[T any](v T) bool { return reflect.ValueOf(&v).Elem().IsZero() }

// keptMover stores elsewhere what a deletion has kept in v, and then removes that from v. It reports whether it
// has changed v.
type keptMover[T any] = func(ctx context.Context, a *Activation, v *T) bool

// finishDeletion empties the row of a deleted value, so that a purge can remove it. written is the value that
// has just been stored. If a step fails, the row stays as it is, and the deletion has still succeeded.
//
// This needs a write of its own, because only stored data may move. The receipt of the request that deletes
// the value, for example, would otherwise confirm a deletion whose write then fails.
func (c *stateCell[T]) finishDeletion(ctx context.Context, written T) {
	s, a := c.state, c.activation
	keepersMu.RLock()
	movers := s.movers
	keepersMu.RUnlock()
	// A change may have stored new data after the deletion.
	if len(movers) == 0 || !reflect.DeepEqual(written, s.deleted(a.Identity, written)) {
		return
	}
	rest, hasMoved := deepcopy.Of(*c.value.Load()), false
	for _, move := range movers {
		hasMoved = move(ctx, a, &rest) || hasMoved
	}
	if !hasMoved {
		return
	}
	if _, err := c.writeAndKeep(ctx, s.deleted(a.Identity, rest), c.storedHeader(), true); err != nil {
		c.kind.logger().Warn("cannot empty the row of a deleted value", "identity", a.Identity.String(), "error", err)
	}
}
