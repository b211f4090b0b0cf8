package replay

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// Entry is one entry of the log.
type Entry struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// Command is the input to the state machine. It is nil for Raft's internal entries.
	Command []byte `json:"command,omitempty"`
}

// Limits for a log file.
const (
	EntriesMax    = 50_000_000
	lineBytesMax  = 16 << 20 // fits the largest entry, in base64
	readerBufSize = 64 << 10
)

// Errors from reading, comparing and replaying logs.
var (
	// ErrBadLog means that a line is not a valid entry, or that entries are missing.
	ErrBadLog = errors.New("corrupt or incomplete log")
	// ErrDisagree means that two servers have different entries at a committed index.
	ErrDisagree = errors.New("two logs differ")
	// ErrDiffer means that the model and the state machine reached different states.
	ErrDiffer = errors.New("the model and the state machine differ")
)

// Write writes entries to w, one JSON object per line.
func Write(w io.Writer, entries []Entry) error {
	b := bufio.NewWriter(w)
	e := json.NewEncoder(b)
	for i := range entries {
		if err := e.Encode(&entries[i]); err != nil {
			return err
		}
	}
	return b.Flush()
}

// Read reads a log whose entries have consecutive indexes. An error wraps [ErrBadLog] or comes from
// r.
func Read(r io.Reader) ([]Entry, error) {
	var entries []Entry
	lines := bufio.NewScanner(r)
	lines.Buffer(make([]byte, 0, readerBufSize), lineBytesMax)
	for lines.Scan() {
		var e Entry
		d := json.NewDecoder(bytes.NewReader(lines.Bytes()))
		d.DisallowUnknownFields()
		if err := d.Decode(&e); err != nil {
			return nil, fmt.Errorf("%w: line %d: %w", ErrBadLog, len(entries)+1, err)
		}
		n := len(entries)
		outOfSequence := n > 0 && e.Index != entries[n-1].Index+1
		if e.Index == 0 || outOfSequence || n >= EntriesMax {
			return nil, fmt.Errorf("%w: line %d has the unexpected index %d", ErrBadLog, n+1, e.Index)
		}
		entries = append(entries, e)
	}
	if err := lines.Err(); errors.Is(err, bufio.ErrTooLong) {
		return nil, fmt.Errorf("%w: line %d is too long", ErrBadLog, len(entries)+1)
	} else if err != nil {
		return nil, err
	}
	return entries, nil
}

// Agree returns an error that wraps [ErrDisagree] if a and b differ at any index up to committed
// that both contain.
func Agree(a, b []Entry, committed uint64) error {
	if len(a) == 0 || len(b) == 0 {
		return nil
	}
	first := max(a[0].Index, b[0].Index)
	last := min(a[len(a)-1].Index, b[len(b)-1].Index, committed)
	for i := first; i <= last; i++ {
		x, y := &a[i-a[0].Index], &b[i-b[0].Index]
		if x.Term != y.Term || !bytes.Equal(x.Command, y.Command) {
			return fmt.Errorf("%w at index %d: the entries have terms %d and %d", ErrDisagree, i, x.Term, y.Term)
		}
	}
	return nil
}
