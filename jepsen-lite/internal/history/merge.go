package history

import (
	"cmp"
	"errors"
	"io"
	"slices"
)

// Merge combines histories that share a clock and writes the result to w. The run and end events
// come from first; those of the other histories are dropped. Operations, streams and faults of the
// other histories are renumbered so that numbers stay unique. Any of the others may be empty, which
// happens if a process is killed early. Merge returns the errors of [Read] and of w.
func Merge(w io.Writer, limits Limits, first io.Reader, others ...io.Reader) error {
	var events []Event
	var highest maxIDs
	var header *Event
	for i, r := range append([]io.Reader{first}, others...) {
		base := highest
		_, err := Read(r, limits, func(_ int, e *Event) error {
			switch {
			case i > 0 && (e.Run != nil || e.End != nil):
				return nil
			case e.Run != nil:
				header = e
				return nil
			}
			e.renumber(base)
			highest.observe(e)
			events = append(events, *e)
			return nil
		})
		if i > 0 && errors.Is(err, ErrEmpty) {
			continue
		}
		if err != nil {
			return err
		}
	}
	slices.SortStableFunc(events, func(a, b Event) int { return cmp.Compare(a.At, b.At) })
	var b []byte
	for _, e := range append([]Event{*header}, events...) {
		var err error
		if b, err = Append(b, &e); err != nil {
			return err
		}
		if len(b) >= LineBytesMax {
			if _, err := w.Write(b); err != nil {
				return err
			}
			b = b[:0]
		}
	}
	_, err := w.Write(b)
	return err
}

// maxIDs holds the highest operation, stream and fault numbers seen so far.
type maxIDs struct{ op, stream, fault uint64 }

func (n *maxIDs) observe(e *Event) {
	switch {
	case e.Invoke != nil:
		n.op = max(n.op, e.Invoke.Op)
	case e.Watch != nil:
		n.stream = max(n.stream, e.Watch.Stream)
	case e.Fault != nil:
		n.fault = max(n.fault, e.Fault.Fault)
	}
}

// renumber adds the matching field of base to the event's operation, stream or fault number.
func (e *Event) renumber(base maxIDs) {
	switch {
	case e.Invoke != nil:
		e.Invoke.Op += base.op
	case e.OK != nil:
		e.OK.Op += base.op
	case e.Fail != nil:
		e.Fail.Op += base.op
	case e.Unknown != nil:
		e.Unknown.Op += base.op
	case e.Watch != nil:
		e.Watch.Stream += base.stream
	case e.Fault != nil:
		e.Fault.Fault += base.fault
	}
}
