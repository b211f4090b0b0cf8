package history

import (
	"errors"
	"fmt"
)

// Errors for an invalid history. [Read] and [Load] wrap them in a [*LineError].
var (
	// ErrNotAHistory means that the first line is not a run event.
	ErrNotAHistory = errors.New("not a history: the first line must be a run event")
	// ErrEmpty means that the history has no complete line.
	ErrEmpty = errors.New("history is empty")
	// ErrNewerFormat means that a newer version of berth wrote the history.
	ErrNewerFormat = errors.New("history format is newer than this version supports")
	// ErrLineTooLong means that a line is longer than [LineBytesMax].
	ErrLineTooLong = errors.New("line too long")
	// ErrTooManyEvents means that the history has more than [Limits.Events] lines.
	ErrTooManyEvents = errors.New("too many events")
	// ErrBadLine means that a line cannot be parsed or that its event is invalid.
	ErrBadLine = errors.New("invalid event")
	// ErrOrder means that an operation is invoked twice, completes twice, or completes before it is
	// invoked.
	ErrOrder = errors.New("operation events out of order")
)

// LineError is an error in one line of a history. Line numbers start at 1.
type LineError struct {
	Line int
	Err  error
}

// Error returns the line number followed by the underlying error.
func (e *LineError) Error() string { return fmt.Sprintf("line %d: %v", e.Line, e.Err) }

// Unwrap returns the underlying error.
func (e *LineError) Unwrap() error { return e.Err }
