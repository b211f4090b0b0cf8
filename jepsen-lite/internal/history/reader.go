package history

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// EventsMax is the default limit on the number of events in a history.
const EventsMax = 50_000_000

// Limits bounds the input that [Read] accepts.
type Limits struct {
	// Events is the maximum number of lines. Zero means [EventsMax].
	Events int
}

// Read calls f for each event in file order. If f returns an error, Read stops and returns it. Any
// other error is a [*LineError] or comes from r.
//
// torn reports whether the last line was incomplete, which happens if the writer was killed. Read
// skips such a line.
func Read(r io.Reader, limits Limits, f func(line int, e *Event) error) (torn bool, err error) {
	if limits.Events == 0 {
		limits.Events = EventsMax
	}
	lines := bufio.NewReaderSize(r, LineBytesMax)
	for n := 1; ; n++ {
		line, err := lines.ReadSlice('\n')
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			return false, &LineError{n, ErrLineTooLong}
		case errors.Is(err, io.EOF):
			if n == 1 { // possibly a torn first line
				return false, &LineError{1, ErrEmpty}
			}
			return len(line) > 0, nil
		case err != nil:
			return false, err
		case n > limits.Events:
			return false, &LineError{n, ErrTooManyEvents}
		}
		e := &Event{}
		if err := parse(line, e, n == 1); err != nil {
			return false, &LineError{n, err}
		}
		if err := f(n, e); err != nil {
			return false, err
		}
	}
}

// parse decodes and validates one line.
func parse(line []byte, e *Event, first bool) error {
	if first {
		// Check the version first, so that a newer history is reported as such and not as having
		// unknown fields.
		var peek struct{ Run *struct{ Format int } }
		if err := json.Unmarshal(line, &peek); err != nil || peek.Run == nil {
			return ErrNotAHistory
		}
		if peek.Run.Format > Format {
			return fmt.Errorf("%w: %d", ErrNewerFormat, peek.Run.Format)
		}
	}
	d := json.NewDecoder(bytes.NewReader(line))
	d.DisallowUnknownFields()
	if err := d.Decode(e); err != nil {
		return fmt.Errorf("%w: %w", ErrBadLine, err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: unexpected data after the event", ErrBadLine)
	}
	if err := e.Validate(); err != nil {
		return fmt.Errorf("%w: %w", ErrBadLine, err)
	}
	if first != (e.Run != nil) {
		return fmt.Errorf("%w: a run event is allowed only in the first line", ErrBadLine)
	}
	return nil
}
