package history

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// Limits of a recorder.
const (
	// LineBytesMax is the maximum length of a line, including the newline.
	LineBytesMax = 64 << 10
	// bufferBytesMax limits the unwritten data; Record blocks while the buffer is full. The size is
	// enough to ride out a slow write. A larger buffer would lose more events if the process is
	// killed. (Invocations are never lost, because Invoke waits for the write.)
	bufferBytesMax = 1 << 20
	// flushInterval is the longest time that an event stays in the buffer.
	flushInterval = 10 * time.Millisecond
)

// Recorder appends events to a history. It is safe for concurrent use.
//
// A single goroutine writes whole lines until Close is called. After a failed write the recorder
// writes nothing more, and Err and Close return the error. The remaining events are lost, so the
// run cannot be judged.
type Recorder struct {
	w     io.Writer     // only writeLoop writes to it
	clock func() int64  // returns the time of an event
	ops   atomic.Uint64 // the last operation number

	mu struct {
		sync.Mutex
		changed sync.Cond // signaled when pending has room, a batch is written, or err is set
		pending []byte    // whole lines that are not yet written
		batch   uint64    // sequence number of the batch in pending
		written uint64    // all batches with a lower number are written
		err     error     // the first failure
		closed  bool      // Close was called
	}
	flush  chan struct{} // requests an immediate write; capacity 1
	done   chan struct{} // closed when writeLoop returns
	failed chan struct{} // closed when mu.err is set
}

// NewRecorder returns a recorder that writes to w and does not close it. clock supplies the
// timestamps: use [Clock], or in virtual time a clock that starts with the synctest bubble.
func NewRecorder(w io.Writer, clock func() int64) *Recorder {
	r := &Recorder{w: w, clock: clock, flush: make(chan struct{}, 1), done: make(chan struct{}), failed: make(chan struct{})}
	r.mu.changed.L = &r.mu
	go r.writeLoop()
	return r
}

// Now returns the current time on the recorder's clock.
func (r *Recorder) Now() int64 { return r.clock() }

// Invoke records the start of an operation and returns the number assigned to it. It blocks until
// the event is written or the recorder has failed. Call it before sending the request, so that a
// killed process never leaves a request that is missing from its history.
func (r *Recorder) Invoke(c Call) uint64 {
	c.Op = r.ops.Add(1)
	batch := r.record(&Event{Invoke: &c})
	r.requestFlush()
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.mu.written <= batch && r.mu.err == nil {
		r.mu.changed.Wait()
	}
	return c.Op
}

// OK records that an operation took effect. Call it after decoding the response.
func (r *Recorder) OK(a Answer) { r.Record(Event{OK: &a}) }

// Fail records that an operation definitely changed nothing.
func (r *Recorder) Fail(a Answer) { r.Record(Event{Fail: &a}) }

// Unknown records that an operation may or may not have taken effect.
func (r *Recorder) Unknown(a Answer) { r.Record(Event{Unknown: &a}) }

// Record stamps e with the current time and records it. It blocks while the buffer is full. An
// invalid event is a bug in the test: it fails the recorder, and Err returns the reason.
func (r *Recorder) Record(e Event) { r.record(&e) }

// record encodes e, appends it to the buffer and returns the number of its batch.
func (r *Recorder) record(e *Event) uint64 {
	e.At = r.clock()
	line, err := Append(nil, e)
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.mu.pending)+len(line) > bufferBytesMax && r.mu.err == nil && !r.mu.closed {
		r.mu.changed.Wait()
	}
	if r.mu.closed {
		err = errors.Join(err, errors.New("event recorded after Close"))
	}
	if err != nil {
		r.failLocked(err)
	}
	if r.mu.err != nil {
		return r.mu.batch
	}
	r.mu.pending = append(r.mu.pending, line...)
	if len(r.mu.pending) > bufferBytesMax/2 {
		r.requestFlush()
	}
	return r.mu.batch
}

func (r *Recorder) requestFlush() {
	select {
	case r.flush <- struct{}{}:
	default:
	}
}

// writeLoop writes the buffer periodically and on request, until Close.
func (r *Recorder) writeLoop() {
	defer close(r.done)
	var lines []byte
	timer := time.NewTicker(flushInterval)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-r.flush:
		}
		r.mu.Lock()
		closed, err := r.mu.closed, r.mu.err
		lines, r.mu.pending = r.mu.pending, lines[:0]
		r.mu.batch++
		batch := r.mu.batch
		r.mu.changed.Broadcast()
		r.mu.Unlock()
		if err == nil && len(lines) > 0 {
			if _, err = r.w.Write(lines); err != nil {
				r.fail(fmt.Errorf("write history: %w", err))
			}
		}
		r.markWritten(batch)
		if closed {
			return
		}
	}
}

// markWritten records that all batches numbered below batch are written.
func (r *Recorder) markWritten(batch uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.written = batch
	r.mu.changed.Broadcast()
}

func (r *Recorder) fail(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failLocked(err)
}

// failLocked stores err unless the recorder has already failed.
func (r *Recorder) failLocked(err error) {
	if r.mu.err != nil {
		return
	}
	r.mu.err = err
	r.mu.changed.Broadcast()
	close(r.failed)
}

// Failed returns a channel that is closed when the recorder fails. Nothing is recorded after that.
func (r *Recorder) Failed() <-chan struct{} { return r.failed }

// Err returns the error that failed the recorder, or nil.
func (r *Recorder) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.err
}

// Close flushes the buffer, stops the recorder and returns Err. It may be called more than once.
func (r *Recorder) Close() error {
	r.mu.Lock()
	r.mu.closed = true
	r.mu.changed.Broadcast()
	r.mu.Unlock()
	r.requestFlush()
	<-r.done
	return r.Err()
}

// Append appends the encoded line for e to b. It returns an error if e is invalid or too long.
func Append(b []byte, e *Event) ([]byte, error) {
	if err := e.Validate(); err != nil {
		return b, fmt.Errorf("%w: %w", ErrBadLine, err)
	}
	line, err := json.Marshal(e)
	if err != nil {
		return b, fmt.Errorf("%w: %w", ErrBadLine, err)
	}
	if len(line) >= LineBytesMax {
		return b, ErrLineTooLong
	}
	return append(append(b, line...), '\n'), nil
}
