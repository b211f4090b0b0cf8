package httproute

import (
	"fmt"
	"io"
	"net/http"
	"sync"
)

// bodySource gives each attempt the request's body from its start.
type bodySource struct {
	req    *http.Request
	replay *replayBuffer // nil if there is no body, or the request has GetBody
	used   bool          // a transport has been given req.Body, and closes it
}

func newBodySource(req *http.Request, limit int) bodySource {
	s := bodySource{req: req}
	if req.Body != nil && req.Body != http.NoBody && req.GetBody == nil {
		s.replay = &replayBuffer{source: req.Body, limit: max(limit, 0)}
	}
	return s
}

// attach sets the body of out, which is a copy of the request.
func (s *bodySource) attach(out *http.Request) (err error) {
	switch {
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
		s.replay.update(func() { s.replay.finished = true })
	} else if !s.used && s.req.Body != nil {
		_ = s.req.Body.Close()
	}
}

// replayBuffer streams a body and retains its start. A transport may still be reading for one
// attempt when the next begins, so the bytes of that read are retained for the next attempt.
type replayBuffer struct {
	source io.ReadCloser
	limit  int
	readMu sync.Mutex // held during a Read; taken before mu

	mu       sync.Mutex
	retained []byte
	err      error         // the source's error, such as io.EOF
	overflow bool          // bytes were read and not retained
	current  *replayReader // the only reader that may read, or nil
	finished bool          // no further attempt follows
	closed   bool
}

// open returns a reader from the start of the body, and ends the previous one.
func (b *replayBuffer) open() (io.ReadCloser, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.overflow {
		return nil, fmt.Errorf("%w: it is longer than %d bytes and has no GetBody", ErrBodyNotReplayable, b.limit)
	}
	b.current = &replayReader{buffer: b}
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

// replayReader is the body of one attempt.
type replayReader struct {
	buffer *replayBuffer
	offset int // into buffer.retained
}

func (r *replayReader) Read(p []byte) (int, error) {
	b := r.buffer
	b.readMu.Lock()
	defer b.readMu.Unlock()
	if n, err := r.readRetained(p); n > 0 || err != nil {
		return n, err
	}
	n, err := b.source.Read(p)
	if err != nil && err != io.EOF {
		err = fmt.Errorf("read the body: %w", err) // a transport returns it as if it were its own
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.err = err
	if b.overflow || b.current == r && n > 0 && len(b.retained)+n > b.limit {
		b.overflow, b.retained = true, nil
	} else {
		b.retained = append(b.retained, p[:n]...)
		r.offset += n
	}
	return n, err
}

// readRetained returns 0 and nil if the source must be read.
func (r *replayReader) readRetained(p []byte) (int, error) {
	b := r.buffer
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.current != r {
		return 0, http.ErrBodyReadAfterClose
	}
	if r.offset >= len(b.retained) {
		return 0, b.err
	}
	n := copy(p, b.retained[r.offset:])
	r.offset += n
	return n, nil
}

func (r *replayReader) Close() error {
	r.buffer.update(func() {
		if r.buffer.current == r {
			r.buffer.current = nil
		}
	})
	return nil
}
