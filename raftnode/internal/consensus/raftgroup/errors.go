package raftgroup

import (
	"errors"
	"fmt"
)

// A proposal has exactly one of three outcomes:
//   - Done: an [fsm.Result] and no error.
//   - Rejected: ErrNotLeader, ErrQueueFull, ErrClosed or the context's error. The command was not
//     applied and never will be.
//   - Unknown: an [*UnknownError]. The command may have been applied, or may be applied later.
var (
	// ErrNotLeader means that this server has no tenure. Retry on the leader.
	ErrNotLeader = errors.New("not the leader")
	// ErrQueueFull means that too many commands are queued. Retry later.
	ErrQueueFull = errors.New("too many commands are waiting")
	// ErrClosed means that the group was closed.
	ErrClosed = errors.New("server is stopping")
)

// UnknownError reports that a command was proposed, but its outcome is unknown.
type UnknownError struct {
	// Term is the term of the tenure that proposed it.
	Term uint64
	// Err is why no result arrived.
	Err error
	// Resolved reports whether the command has been applied or rejected since. It is nil if this
	// server cannot find that out.
	Resolved func() bool
}

// Error implements the error interface.
func (e *UnknownError) Error() string {
	return fmt.Sprintf("outcome unknown: proposed in term %d: %v", e.Term, e.Err)
}

// Unwrap returns e.Err.
func (e *UnknownError) Unwrap() error { return e.Err }
