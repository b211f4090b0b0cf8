package lookupclient

import (
	"slices"

	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient/internal/jobhook"
)

type stateView[T any] = private.View[privateState[T]]

// privateState has the methods of a [State] that only package sqlstate may call.
type privateState[T any] struct{ s *State[T] }

// For is for [private.Of].
func (privateState[T]) For(s *State[T]) privateState[T] { return privateState[T]{s} }

// SetTable records the table that package sqlstate has opened for the State. The State cannot learn that from
// its Store, which the application may replace with a wrapper.
func (p privateState[T]) SetTable(table *jobhook.Table, rows jobhook.Rows[T], scanner jobhook.Scanner) {
	p.s.table = table
	p.s.rows = rows
	p.s.scans = scanner
}

// MoveAfterDelete adds a function that runs once a deletion is stored. It takes over what a function of
// [State.KeepOnDelete] has kept.
func (p privateState[T]) MoveAfterDelete(move keptMover[T]) {
	keepersMu.Lock()
	defer keepersMu.Unlock()
	p.s.movers = append(slices.Clip(p.s.movers), move)
}

// RestoreAfterChange adds a function that runs after each change, before its result is written.
func (p privateState[T]) RestoreAfterChange(restore keptRestorer[T]) {
	keepersMu.Lock()
	defer keepersMu.Unlock()
	p.s.restorers = append(slices.Clip(p.s.restorers), restore)
}
