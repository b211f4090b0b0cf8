package httproute

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net/http"
	"sync"
)

// bodySource gives each attempt the request's body from its start.
type bodySource struct {
	req    *http.Request
	replay *replayBuffer // nil if there is no body, or the request has GetBody
	used   bool          // a transport has been given req.Body, and closes it
	// trailer belongs to a request that is forwarded. It has its values once the body has been read.
	trailer http.Header
}

// newBodySource returns the source for req. limit is [Router.ReplayBytes].
func newBodySource(req *http.Request, limit int) bodySource {
	s := bodySource{req: req}
	if req.Body != nil && req.Body != http.NoBody && req.GetBody == nil {
		s.replay = &replayBuffer{source: req.Body, limit: max(cmp.Or(limit, ReplayBytesDefault), 0), elastic: limit == 0}
	}
	return s
}

// attach sets the body of out, which is a copy of the request.
func (s *bodySource) attach(out *http.Request) (err error) {
	switch {
	case s.replay != nil && len(s.req.Trailer) > 0 && s.trailer != nil:
		from, to := s.trailer, s.req.Trailer.Clone() // an earlier attempt may still use its own
		replay := s.replay
		out.Trailer = to
		out.GetBody = func() (io.ReadCloser, error) { return replay.openWith(func() { maps.Copy(to, from) }) }
		out.Body, err = out.GetBody()
	case s.replay != nil:
		out.GetBody = s.replay.open
		out.Body, err = s.replay.open()
	case s.used && s.req.GetBody != nil:
		if out.Body, err = s.req.GetBody(); err != nil {
			err = fmt.Errorf("%w: %w", ErrBodyNotReplayable, err)
		}
	}
	s.used = true
	return err
}

// finish closes the request's body once the last attempt no longer reads it.
func (s *bodySource) finish() {
	if s.replay != nil {
		s.replay.update(func() {
			s.replay.finished = true
			s.replay.memory.release()
		})
	} else if !s.used && s.req.Body != nil {
		_ = s.req.Body.Close()
	}
}

// replayBuffer streams a body and retains its start. A transport may still be reading for one
// attempt when the next begins, so the bytes of that read are retained for the next attempt.
type replayBuffer struct {
	source io.ReadCloser

	mu       sync.Mutex
	limit    int
	elastic  bool // the limit grows while the process has memory for it
	memory   reservation
	reading  bool          // a read of the source is in flight
	readBy   *replayReader // the reader that has begun it, or nil for readAhead
	readDone sync.Cond
	retained []byte
	err      error         // the source's error, such as io.EOF
	overflow bool          // bytes were read and not retained
	current  *replayReader // the only reader that may read, or nil
	finished bool          // no further attempt follows
	closed   bool
}

// open returns a reader from the start of the body, and ends the previous one.
func (b *replayBuffer) open() (io.ReadCloser, error) { return b.openWith(nil) }

// openWith is like open. The reader calls atEOF, if it is not nil, before it first returns io.EOF.
func (b *replayBuffer) openWith(atEOF func()) (io.ReadCloser, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.overflow {
		return nil, fmt.Errorf("%w: it is longer than %d bytes and has no GetBody", ErrBodyNotReplayable, b.limit)
	}
	b.current = &replayReader{buffer: b, atEOF: atEOF}
	return b.current, nil
}

// update runs change under the lock, and then closes the source if nothing will read it again.
func (b *replayBuffer) update(change func()) {
	b.mu.Lock()
	change()
	last := b.finished && b.current == nil && !b.closed
	b.closed = b.closed || last
	b.mu.Unlock()
	if last {
		_ = b.source.Close()
	}
}

// stopRetaining ends readAhead, because no further attempt follows. The current reader continues after
// what has been retained.
func (b *replayBuffer) stopRetaining() {
	b.update(func() { b.finished, b.limit = true, 0 })
}

// isReadingAhead reports whether a read is in flight that the current reader has not begun.
func (b *replayBuffer) isReadingAhead() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.reading && (b.readBy == nil || b.readBy != b.current)
}

// readAheadBytes is the size of one read of readAhead.
const readAheadBytes = 32 << 10

// readAhead retains the body up to the limit, until no further attempt follows. If more is not
// nil, it is called with the size of each read, and reports whether to continue.
func (b *replayBuffer) readAhead(more func(n int) bool) {
	var p []byte
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.err == nil && !b.overflow && !b.finished && len(b.retained) < b.limit {
		if b.reading {
			b.awaitRead()
			continue
		}
		if p == nil {
			p = make([]byte, readAheadBytes)
		}
		n := b.readSource(nil, p[:min(len(p), b.limit-len(b.retained))])
		b.retained = append(b.retained, p[:n]...)
		if more != nil && !more(n) {
			return
		}
	}
}

// readSource reads the source and records its error. It releases mu meanwhile.
func (b *replayBuffer) readSource(by *replayReader, p []byte) int {
	b.reading, b.readBy = true, by
	b.mu.Unlock()
	n, err := b.source.Read(p)
	b.mu.Lock()
	if err != nil && err != io.EOF {
		err = fmt.Errorf("read the body: %w", err) // a transport returns it as if it were its own
	}
	b.reading, b.err = false, err
	b.readDone.Broadcast()
	return n
}

// raiseLimit makes room for size bytes if it can. The network may take several megabytes before an
// owner's rejection arrives.
func (b *replayBuffer) raiseLimit(size int) {
	wanted := b.elastic && !b.finished && !b.overflow && size > b.limit
	if wanted && size <= messageBytesMax && b.memory.grow(size-b.limit) {
		b.limit = size
	}
}

// awaitRead waits for the read in flight. It releases mu meanwhile.
func (b *replayBuffer) awaitRead() {
	if b.readDone.L == nil {
		b.readDone.L = &b.mu
	}
	b.readDone.Wait()
}

// replayReader is the body of one attempt.
type replayReader struct {
	buffer *replayBuffer
	offset int // into buffer.retained
	atEOF  func()
}

func (r *replayReader) Read(p []byte) (int, error) {
	n, err := r.read(p)
	if err == io.EOF && r.atEOF != nil {
		r.atEOF()
		r.atEOF = nil
	}
	return n, err
}

func (r *replayReader) read(p []byte) (int, error) {
	b := r.buffer
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.current == r && r.offset >= len(b.retained) && b.reading {
		b.awaitRead()
	}
	switch {
	case b.current != r:
		return 0, http.ErrBodyReadAfterClose
	case r.offset < len(b.retained):
		n := copy(p, b.retained[r.offset:])
		r.offset += n
		return n, nil
	case b.err != nil:
		return 0, b.err
	}
	n := b.readSource(r, p)
	b.raiseLimit(len(b.retained) + n)
	exceedsLimit := b.current == r && n > 0 && len(b.retained)+n > b.limit
	if b.overflow || exceedsLimit {
		b.overflow, b.retained = true, nil
		b.memory.release()
	} else {
		b.retained = append(b.retained, p[:n]...)
		r.offset += n
	}
	return n, b.err
}

func (r *replayReader) Close() error {
	r.buffer.update(func() {
		if r.buffer.current == r {
			r.buffer.current = nil
		}
	})
	return nil
}
