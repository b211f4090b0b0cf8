package raftnodetest

import (
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// pieceBytes is how much is on its way in one direction of a connection, at most.
const pieceBytes = 32 << 10

// pair is a connection. Each direction carries one piece at a time, by a goroutine of its own: who writes waits until the piece before has been read.
//
//	a's end ─ Write ─▶ way ─ carry, as the link allows ─ Read ─▶ b's end
type pair struct {
	network *Network
	number  uint64
	a, b    string
	done    chan struct{} // closed when over is set

	mu   sync.Mutex
	over bool
	ways [2]way
}

// way is one direction of a connection. The pair's mutex guards it.
type way struct {
	link
	piece   []byte // what was written last
	sent    bool   // it is on its way
	unread  []byte // the part of it that has come, and is not read yet
	writing bool   // a Write is under way: others wait for the whole of it
	carrier sync.Cond

	writer, reader side
}

// side is those who write to a way, or those who read from it.
type side struct {
	changed  sync.Cond
	closed   bool
	deadline time.Time
	timer    *time.Timer // wakes them at the deadline
}

// connect makes a connection between two hosts, and returns their ends of it.
func (n *Network) connect(a, b string) (net.Conn, net.Conn) {
	p := &pair{network: n, a: a, b: b, done: make(chan struct{})}
	there, back := &p.ways[0], &p.ways[1]
	there.link, back.link = link{a, b}, link{b, a}
	for _, w := range []*way{there, back} {
		w.carrier.L, w.writer.changed.L, w.reader.changed.L = &p.mu, &p.mu, &p.mu
	}
	n.mu.Lock()
	n.connected++
	p.number = n.connected
	n.conns[p] = struct{}{}
	n.mu.Unlock()
	go p.carry(there)
	go p.carry(back)
	return &end{pair: p, out: there, in: back}, &end{pair: p, out: back, in: there}
}

// carry takes pieces over the link until the connection is over. News of a close is held up as they are.
func (p *pair) carry(w *way) {
	defer p.close()
	s := &sleeper{done: p.done}
	for {
		bytes, ok := p.next(w)
		if !ok || !p.network.late(s, w.link, bytes) || !p.network.pass(s, resendBytes, w.link) || bytes == 0 || !p.deliver(w) {
			return
		}
	}
}

// next waits for a piece, and returns its length: zero for the news that the writer's end is closed. It reports false when the connection is over.
func (p *pair) next(w *way) (bytes int, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for ; !p.over; w.carrier.Wait() {
		if w.sent {
			return len(w.piece), true
		}
		if w.writer.closed && len(w.unread) == 0 {
			return 0, true
		}
	}
	return 0, false
}

// deliver gives the piece to who reads, and reports false when that end is closed.
func (p *pair) deliver(w *way) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	w.sent, w.unread = false, w.piece
	w.reader.changed.Broadcast()
	return !w.reader.closed
}

// close ends the connection: who reads from either end finds that the other one is closed.
func (p *pair) close() {
	p.mu.Lock()
	before := p.over
	p.over = true
	for i := range p.ways {
		p.ways[i].piece, p.ways[i].unread = nil, nil // the timer of a deadline keeps the pair until then
	}
	p.wake()
	p.mu.Unlock()
	if before {
		return
	}
	close(p.done)
	p.network.mu.Lock()
	defer p.network.mu.Unlock()
	delete(p.network.conns, p)
}

// wake has all who wait look again. The caller holds mu.
func (p *pair) wake() {
	for i := range p.ways {
		w := &p.ways[i]
		w.carrier.Signal()
		w.writer.changed.Broadcast()
		w.reader.changed.Broadcast()
	}
}

// end is one end of a connection. Its errors are those of net.Pipe.
type end struct {
	pair    *pair
	in, out *way
}

// refusal is why a side cannot go on; over is the error for a connection that is over. The caller holds the pair's mutex.
func (e *end) refusal(s *side, op string, over error) error {
	switch {
	case s.closed:
		return io.ErrClosedPipe
	case e.pair.over:
		return over
	case !s.deadline.IsZero() && time.Until(s.deadline) <= 0:
		return &net.OpError{Op: op, Net: "memory", Err: os.ErrDeadlineExceeded}
	}
	return nil
}

// Read waits until something has come.
func (e *end) Read(b []byte) (int, error) {
	e.pair.mu.Lock()
	defer e.pair.mu.Unlock()
	w := e.in
	for {
		if err := e.refusal(&w.reader, "read", io.EOF); err != nil {
			return 0, err
		}
		if len(w.unread) > 0 {
			break
		}
		w.reader.changed.Wait()
	}
	n := copy(b, w.unread)
	if w.unread = w.unread[n:]; len(w.unread) == 0 {
		w.writer.changed.Broadcast()
		if w.writer.closed {
			w.carrier.Signal()
		}
	}
	return n, nil
}

// Write returns when the last piece is on its way.
func (e *end) Write(b []byte) (n int, err error) {
	e.pair.mu.Lock()
	defer e.pair.mu.Unlock()
	w := e.out
	for w.writing {
		w.writer.changed.Wait()
	}
	w.writing = true
	defer w.writer.changed.Broadcast()
	defer func() { w.writing = false }()
	for {
		if err := e.refusal(&w.writer, "write", io.ErrClosedPipe); err != nil {
			return n, err
		}
		if n < len(b) && !w.sent && len(w.unread) == 0 {
			w.piece, w.sent = append(w.piece[:0], b[n:min(len(b), n+pieceBytes)]...), true
			n += len(w.piece)
			w.carrier.Signal()
		}
		if n == len(b) {
			return n, nil
		}
		w.writer.changed.Wait()
	}
}

// Close closes the end. The other one learns of it when the link lets the news pass; at once when something has come that was not read.
func (e *end) Close() error {
	e.pair.mu.Lock()
	e.in.reader.closed, e.out.writer.closed = true, true
	over := e.in.writer.closed || len(e.in.unread) > 0
	e.pair.wake()
	e.pair.mu.Unlock()
	if over {
		e.pair.close()
	}
	return nil
}

// SetDeadline sets both deadlines.
func (e *end) SetDeadline(t time.Time) error {
	if err := e.SetReadDeadline(t); err != nil {
		return err
	}
	return e.SetWriteDeadline(t)
}

func (e *end) SetReadDeadline(t time.Time) error  { return e.setDeadline(&e.in.reader, t) }
func (e *end) SetWriteDeadline(t time.Time) error { return e.setDeadline(&e.out.writer, t) }

func (e *end) setDeadline(s *side, t time.Time) error {
	p := e.pair
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.closed || p.over {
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

func (e *end) LocalAddr() net.Addr  { return addr(e.out.from) }
func (e *end) RemoteAddr() net.Addr { return addr(e.out.to) }
