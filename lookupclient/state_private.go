package lookupclient

import (
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient/internal/jobhook"
)

type stateView[T any] = private.View[privateState[T]]

// privateState has the methods of a [State] that only package sqlstate may call.
type privateState[T any] struct{ s *State[T] }

// For is for [private.Of].
func (privateState[T]) For(s *State[T]) privateState[T] { return privateState[T]{s} }

// SetTable lets the State list the rows of its table.
func (p privateState[T]) SetTable(nextRow jobhook.NextRow[T]) { p.s.nextRow = nextRow }
