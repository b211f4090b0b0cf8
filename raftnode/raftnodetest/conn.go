package raftnodetest

import (
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// chunkBytes is the most data that can be in flight in one direction of a connection.
const chunkBytes = 32 << 10

// connection is a pair of pipes, one for each direction. Each pipe has a goroutine that carries one
// chunk at a time. A writer blocks until the previous chunk has been read.
//
//	a's endpoint ─ Write ─▶ pipe ─ carry, as the link allows ─ Read ─▶ b's endpoint
type connection struct {
	network *Network
	number  uint64
	a, b    string
	done    chan struct{} // closed when closed is set

	mu     sync.Mutex
	closed bool
	pipes  [2]pipe
}

// pipe is one direction of a connection. The connection's mutex guards it.
type pipe struct {
	link
	chunk   []byte // the last chunk written
	sent    bool   // the chunk is in flight
	unread  []byte // the part of the chunk that has arrived and is not read yet
	writing bool   // a Write is in progress; others wait until it has finished
	carrier sync.Cond

	writer, reader side
}

// side is the writing or the reading side of a pipe.
type side struct {
	changed  sync.Cond
	closed   bool
	deadline time.Time
	timer    *time.Timer // wakes the waiters at the deadline
}

// connect creates a connection between two hosts and returns their endpoints.
func (n *Network) connect(a, b string) (net.Conn, net.Conn) {
	p := &connection{network: n, a: a, b: b, done: make(chan struct{})}
	forward, back := &p.pipes[0], &p.pipes[1]
	forward.link, back.link = link{a, b}, link{b, a}
	for _, w := range []*pipe{forward, back} {
		w.carrier.L, w.writer.changed.L, w.reader.changed.L = &p.mu, &p.mu, &p.mu
	}
	n.mu.Lock()
	n.connected++
	p.number = n.connected
	n.conns[p] = struct{}{}
	n.mu.Unlock()
	go p.carry(forward)
	go p.carry(back)
	return &endpoint{conn: p, out: forward, in: back}, &endpoint{conn: p, out: back, in: forward}
}

// carry moves chunks over the link until the connection is closed. A close is delayed like a chunk.
func (p *connection) carry(w *pipe) {
	defer p.close()
	s := &sleeper{done: p.done}
	for {
		bytes, ok := p.next(w)
		if !ok || !p.network.extraDelay(s, w.link, bytes) || !p.network.traverse(s, resendBytes, w.link) || bytes == 0 || !p.deliver(w) {
			return
		}
	}
}

// next waits for a chunk and returns its length, or zero if the writer has closed its endpoint. It
// returns false if the connection is closed.
func (p *connection) next(w *pipe) (bytes int, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for ; !p.closed; w.carrier.Wait() {
		if w.sent {
			return len(w.chunk), true
		}
		if w.writer.closed && len(w.unread) == 0 {
			return 0, true
		}
	}
	return 0, false
}

// deliver hands the chunk to the reader. It returns false if the reader has closed its endpoint.
func (p *connection) deliver(w *pipe) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	w.sent, w.unread = false, w.chunk
	w.reader.changed.Broadcast()
	return !w.reader.closed
}

// close closes the connection. Reads on both endpoints then return io.EOF.
func (p *connection) close() {
	p.mu.Lock()
	wasClosed := p.closed
	p.closed = true
	for i := range p.pipes {
		p.pipes[i].chunk, p.pipes[i].unread = nil, nil // a deadline's timer may keep the connection alive
	}
	p.wake()
	p.mu.Unlock()
	if wasClosed {
		return
	}
	close(p.done)
	p.network.mu.Lock()
	defer p.network.mu.Unlock()
	delete(p.network.conns, p)
}

// wake wakes all waiters. The caller holds mu.
func (p *connection) wake() {
	for i := range p.pipes {
		w := &p.pipes[i]
		w.carrier.Signal()
		w.writer.changed.Broadcast()
		w.reader.changed.Broadcast()
	}
}

// endpoint is one end of a connection. It returns the same errors as [net.Pipe].
type endpoint struct {
	conn    *connection
	in, out *pipe
}

// sideError returns the error that stops a side from proceeding, or nil. If the connection is
// closed, that is closedErr. The caller holds the connection's mutex.
func (e *endpoint) sideError(s *side, op string, closedErr error) error {
	switch {
	case s.closed:
		return io.ErrClosedPipe
	case e.conn.closed:
		return closedErr
	case !s.deadline.IsZero() && time.Until(s.deadline) <= 0:
		return &net.OpError{Op: op, Net: "memory", Err: os.ErrDeadlineExceeded}
	}
	return nil
}

// Read blocks until data has arrived.
func (e *endpoint) Read(b []byte) (int, error) {
	e.conn.mu.Lock()
	defer e.conn.mu.Unlock()
	w := e.in
	for {
		if err := e.sideError(&w.reader, "read", io.EOF); err != nil {
			return 0, err
		}
		if len(w.unread) > 0 {
			break
		}
		w.reader.changed.Wait()
	}
	n := copy(b, w.unread)
	w.unread = w.unread[n:]
	if len(w.unread) == 0 {
		w.writer.changed.Broadcast()
		if w.writer.closed {
			w.carrier.Signal()
		}
	}
	return n, nil
}

// Write returns when its last chunk is in flight.
func (e *endpoint) Write(b []byte) (n int, err error) {
	e.conn.mu.Lock()
	defer e.conn.mu.Unlock()
	w := e.out
	for w.writing {
		w.writer.changed.Wait()
	}
	w.writing = true
	defer w.writer.changed.Broadcast()
	defer func() { w.writing = false }()
	for {
		if err := e.sideError(&w.writer, "write", io.ErrClosedPipe); err != nil {
			return n, err
		}
		if n < len(b) && !w.sent && len(w.unread) == 0 {
			w.chunk, w.sent = append(w.chunk[:0], b[n:min(len(b), n+chunkBytes)]...), true
			n += len(w.chunk)
			w.carrier.Signal()
		}
		if n == len(b) {
			return n, nil
		}
		w.writer.changed.Wait()
	}
}

// Close closes the endpoint. The peer sees the close after the link's delay, or immediately if this
// endpoint has unread data.
func (e *endpoint) Close() error {
	e.conn.mu.Lock()
	e.in.reader.closed, e.out.writer.closed = true, true
	closeNow := e.in.writer.closed || len(e.in.unread) > 0
	e.conn.wake()
	e.conn.mu.Unlock()
	if closeNow {
		e.conn.close()
	}
	return nil
}

// SetDeadline sets both deadlines.
func (e *endpoint) SetDeadline(t time.Time) error {
	if err := e.SetReadDeadline(t); err != nil {
		return err
	}
	return e.SetWriteDeadline(t)
}

func (e *endpoint) SetReadDeadline(t time.Time) error  { return e.setDeadline(&e.in.reader, t) }
func (e *endpoint) SetWriteDeadline(t time.Time) error { return e.setDeadline(&e.out.writer, t) }

func (e *endpoint) setDeadline(s *side, t time.Time) error {
	p := e.conn
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.closed || p.closed {
		return io.ErrClosedPipe
	}
	switch s.deadline = t; {
	case t.IsZero():
		if s.timer != nil {
			s.timer.Stop()
		}
	case s.timer == nil:
		s.timer = time.AfterFunc(time.Until(t), func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			s.changed.Broadcast()
		})
	default:
		s.timer.Reset(time.Until(t))
	}
	return nil
}

func (e *endpoint) LocalAddr() net.Addr  { return addr(e.out.from) }
func (e *endpoint) RemoteAddr() net.Addr { return addr(e.out.to) }
