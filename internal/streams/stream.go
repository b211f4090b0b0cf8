package streams

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/libp2p/go-yamux/v5"
)

// lingerTime is how long a closed stream waits for the peer to close it too. It is Linux's time for TCP.
const lingerTime = time.Minute

// updateGrace is how long a read that has its data may outlast its deadline, in order to send a window update.
const updateGrace = time.Second

// longAgo is a deadline that has passed.
var longAgo = time.Unix(1, 0)

// Stream is a connection inside a shared TLS connection. It has the methods of a TLS connection that servers
// and proxies look for. Its addresses are those of the shared connection.
type Stream struct {
	session *session
	raw     *yamux.Stream
	// acknowledge tells the dialer that the server uses the stream. Like a TLS handshake, it runs before the
	// first read or write. So if the server closes the stream unused, the dial fails, and nothing is sent.
	acknowledge func() error
	isStopping  func() bool // the process may exit soon after Close

	reading, writing sync.Mutex
	position         atomic.Int64  // in the session's queue, of the end of the last write
	changed          chan struct{} // wakes a write that waits for its turn

	mu                          sync.Mutex
	isClosed                    bool
	isTaking                    bool // a read has found data, and is copying it
	readDeadline, writeDeadline time.Time
	afterClose                  func()
}

// newStream wraps raw. The stream takes over one hold of the session.
func newStream(session *session, raw *yamux.Stream) *Stream {
	s := &Stream{session: session, raw: raw, changed: make(chan struct{}, 1)}
	s.acknowledge = func() error { return nil }
	s.isStopping = func() bool { return false }
	session.mu.Lock()
	session.streams[s] = true
	session.mu.Unlock()
	if session.broken.Err() != nil {
		s.interrupt()
	}
	return s
}

// Read implements [net.Conn].
func (s *Stream) Read(p []byte) (int, error) {
	if err := s.acknowledge(); err != nil {
		return 0, err
	}
	s.reading.Lock()
	defer s.reading.Unlock()
	if err := s.check(&s.readDeadline); err != nil || len(p) == 0 {
		return 0, s.describe("read", err)
	}
	n, err := s.readRaw(p)
	if n == 0 && s.session.broken.Err() != nil {
		n, err = s.raw.Read(p) // the interrupt may have overtaken the last data
	}
	if n == 0 {
		return 0, s.describe("read", s.explain(err))
	}
	// An error that comes with data concerns the window update. If the connection has not taken that update within
	// updateGrace, yamux has lost it, and the stream would stall later.
	if errors.Is(err, yamux.ErrTimeout) && s.check(&s.readDeadline) == os.ErrDeadlineExceeded {
		go func() { _ = s.raw.Reset() }()
	}
	return n, nil
}

// readRaw waits for data, and then copies it. After the copy, yamux may send a window update, which it discards if the
// read's deadline has passed by then. So only the wait has the exact deadline.
func (s *Stream) readRaw(p []byte) (int, error) {
	if _, err := s.raw.Read(nil); err != nil {
		return 0, err
	}
	s.setTaking(true)
	defer s.setTaking(false)
	return s.raw.Read(p)
}

func (s *Stream) setTaking(isTaking bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isTaking = isTaking
	isInterrupted := s.isClosed || s.session.broken.Err() != nil
	if isNear(s.readDeadline) && !isInterrupted {
		_ = s.setRawReadDeadline(s.readDeadline) // it cannot fail
	}
}

// setRawReadDeadline passes a deadline to yamux. The caller holds mu.
func (s *Stream) setRawReadDeadline(t time.Time) error {
	if s.isTaking && isNear(t) {
		t = time.Now().Add(updateGrace)
	}
	return s.raw.SetReadDeadline(t)
}

// isNear reports whether a deadline leaves less than updateGrace.
func isNear(deadline time.Time) bool { return !deadline.IsZero() && time.Until(deadline) < updateGrace }

// Write implements [net.Conn].
func (s *Stream) Write(p []byte) (int, error) {
	if err := s.acknowledge(); err != nil {
		return 0, err
	}
	return s.write(p)
}

func (s *Stream) write(p []byte) (written int, _ error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	for written < len(p) {
		if err := s.awaitTurn(); err != nil {
			return written, s.describe("write", err)
		}
		n, err := s.raw.Write(p[written:min(len(p), written+frameDataMax)])
		written += n
		s.position.Store(s.session.queue.add(n))
		if err != nil {
			return written, s.describe("write", s.explain(err))
		}
	}
	return written, nil
}

// awaitTurn waits until the stream may add a frame to the session's queue.
func (s *Stream) awaitTurn() error {
	reached := s.session.queue.whenReached(s.position.Load() - queueBytesMax)
	for {
		if err := s.check(&s.writeDeadline); err != nil {
			return err
		}
		if s.session.broken.Err() != nil {
			return syscall.EPIPE
		}
		if reached == nil {
			return nil
		}
		var expired <-chan time.Time
		s.mu.Lock()
		if !s.writeDeadline.IsZero() {
			expired = time.After(time.Until(s.writeDeadline))
		}
		s.mu.Unlock()
		select {
		case <-reached:
			reached = nil
		case <-expired:
		case <-s.changed:
		}
	}
}

// check returns an error if the stream is closed, or if one of its two deadlines has passed.
func (s *Stream) check(deadline *time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.isClosed:
		return net.ErrClosed
	case !deadline.IsZero() && time.Until(*deadline) <= 0:
		return os.ErrDeadlineExceeded
	}
	return nil
}

// explain converts an error of yamux to the error that a TCP connection has in the same situation.
func (s *Stream) explain(err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.isClosed:
		return net.ErrClosed
	case err == io.EOF:
		return err
	case s.session.broken.Err() != nil:
		return context.Cause(s.session.broken)
	case errors.Is(err, yamux.ErrTimeout):
		return os.ErrDeadlineExceeded
	case errors.Is(err, yamux.ErrStreamClosed):
		return syscall.EPIPE
	}
	return syscall.ECONNRESET
}

// describe adds the operation and the addresses to err, which may be nil.
func (s *Stream) describe(op string, err error) error {
	if err == nil || (err == io.EOF && op == "read") {
		return err
	}
	return &net.OpError{Op: op, Net: "stream", Source: s.LocalAddr(), Addr: s.RemoteAddr(), Err: err}
}

// interrupt ends the calls that wait. yamux still returns the data that has arrived.
func (s *Stream) interrupt() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isClosed {
		s.interruptLocked()
	}
}

func (s *Stream) interruptLocked() {
	_ = s.raw.SetDeadline(longAgo)
	s.wakeWriter()
}

func (s *Stream) wakeWriter() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// CloseWrite half-closes the stream.
func (s *Stream) CloseWrite() error {
	if err := s.acknowledge(); err != nil {
		return err
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	if err := s.raw.CloseWrite(); err != nil {
		return s.describe("close", s.explain(err))
	}
	return nil
}

// Close closes the stream. The peer can still read what was written. Close blocks only after the stream's
// listener was closed, until that data has arrived.
func (s *Stream) Close() error {
	s.mu.Lock()
	if s.isClosed {
		s.mu.Unlock()
		return s.describe("close", net.ErrClosed)
	}
	s.isClosed = true
	s.interruptLocked()
	afterClose := s.afterClose
	s.mu.Unlock()

	go s.linger()
	if s.isStopping() {
		s.session.awaitDelivery(s.position.Load())
	}
	s.session.release(s)
	if afterClose != nil {
		afterClose()
	}
	return nil
}

// linger ends a closed stream as TCP does: it sends the end of the data, and resets the stream if the peer
// sends more. After yamux's own Close, the peer's writes would block for ever.
func (s *Stream) linger() {
	s.writing.Lock()
	_ = s.raw.CloseWrite()
	s.writing.Unlock()

	s.reading.Lock() // the interrupted read has returned, so the deadline can change
	_ = s.raw.SetReadDeadline(time.Now().Add(lingerTime))
	s.reading.Unlock()
	_, _ = s.raw.Read(make([]byte, 1))
	_ = s.raw.Reset() // does nothing if both ends have closed the stream
}

// AfterClose makes Close call f. Call it at most once, before an accepted stream is used. A [Dialer] calls it
// for its own streams.
func (s *Stream) AfterClose(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.afterClose = f
}

// SetDeadline implements [net.Conn].
func (s *Stream) SetDeadline(t time.Time) error {
	return errors.Join(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

// SetReadDeadline implements [net.Conn].
func (s *Stream) SetReadDeadline(t time.Time) error {
	return s.setDeadline(&s.readDeadline, t, s.setRawReadDeadline)
}

// SetWriteDeadline implements [net.Conn].
func (s *Stream) SetWriteDeadline(t time.Time) error {
	defer s.wakeWriter()
	return s.setDeadline(&s.writeDeadline, t, s.raw.SetWriteDeadline)
}

func (s *Stream) setDeadline(deadline *time.Time, t time.Time, setRaw func(time.Time) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed {
		return s.describe("set", net.ErrClosed)
	}
	isSame := deadline.Equal(t)
	*deadline = t
	if isSame || s.session.broken.Err() != nil { // a broken stream stays interrupted
		return nil
	}
	return setRaw(t)
}

// LocalAddr implements [net.Conn].
func (s *Stream) LocalAddr() net.Addr { return s.session.conn.LocalAddr() }

// RemoteAddr implements [net.Conn].
func (s *Stream) RemoteAddr() net.Addr { return s.session.conn.RemoteAddr() }

// HandshakeContext completes the peer's dial, which the first read or write would otherwise do.
func (s *Stream) HandshakeContext(context.Context) error { return s.acknowledge() }

// ConnectionState returns the state of the shared connection. It omits [Protocol], which is not the protocol
// that the stream carries.
func (s *Stream) ConnectionState() tls.ConnectionState {
	state := s.session.conn.ConnectionState()
	state.NegotiatedProtocol = ""
	return state
}

// NetConn returns the stream as a plain connection. It hides the shared connection, because a caller that
// closed that would end the other streams too.
func (s *Stream) NetConn() net.Conn { return struct{ net.Conn }{s} }
