package fsm

import (
	"errors"
	"fmt"
)

// ErrUnknownCommand means that a log entry holds a command or a field that this version does not
// support.
var ErrUnknownCommand = errors.New("unknown to this version of berth")

// EntryError reports that a log entry cannot be applied. The machine's state is undefined
// afterwards. The server must stop, and restart from its last snapshot with a version that supports
// the entry, or with an intact log.
type EntryError struct {
	// Index and Term are the entry's position in the log.
	Index, Term uint64
	// Err is the cause.
	Err error
}

// Error returns the entry's position and the cause.
func (e *EntryError) Error() string {
	return fmt.Sprintf("log entry %d of term %d cannot be applied: %v", e.Index, e.Term, e.Err)
}

// Unwrap returns the cause.
func (e *EntryError) Unwrap() error { return e.Err }
