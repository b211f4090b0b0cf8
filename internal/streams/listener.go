package streams

import (
	"context"
	"maps"
	"math"
	"net"
	"sync"
	"time"
)

const (
	// handshakeTimeout limits the TLS handshake of an accepted connection.
	handshakeTimeout = 10 * time.Second
	// unusedMax is how often a listener closes a shared connection that has no stream. A [Dialer] does that
	// by itself, but a server's timeouts must also hold for a peer that does not.
	unusedMax = 10 * time.Second
)

// Listen returns a listener that accepts the streams of each connection which negotiates [Protocol], and any
// other connection itself. l must accept TLS connections over [Sockets]. A connection gets new streams only
// while filesVersion returns the same number, as in [Dialer].
//
// Closing the listener refuses new streams. A shared connection then closes after its last stream.
func Listen(l net.Listener, filesVersion func() uint64) net.Listener {
	result := &listener{Listener: l, filesVersion: filesVersion, accepted: make(chan accepted), sessions: map[*session]bool{}}
	result.closed, result.setClosed = context.WithCancel(context.Background())
	return result
}

type listener struct {
	net.Listener
	filesVersion func() uint64
	start        sync.Once // no handshake may succeed before a server runs
	accepted     chan accepted
	closed       context.Context
	setClosed    context.CancelFunc

	mu       sync.Mutex
	sessions map[*session]bool
}

// accepted holds the results of one Accept.
type accepted struct {
	conn net.Conn
	err  error
}

// Accept implements [net.Listener].
func (l *listener) Accept() (net.Conn, error) {
	l.start.Do(func() { go l.acceptConns() })
	select {
	case a := <-l.accepted:
		return a.conn, a.err
	case <-l.closed.Done():
		return nil, &net.OpError{Op: "accept", Net: l.Addr().Network(), Addr: l.Addr(), Err: net.ErrClosed}
	}
}

// Close implements [net.Listener]. It waits until the peers have received what the streams have written,
// because the process may exit next.
func (l *listener) Close() error {
	l.setClosed()
	err := l.Listener.Close()
	l.mu.Lock()
	sessions := maps.Clone(l.sessions)
	l.mu.Unlock()
	var delivering sync.WaitGroup
	for s := range sessions {
		delivering.Go(func() { s.awaitDelivery(s.queue.add(0)) })
	}
	delivering.Wait()
	return err
}

func (l *listener) isClosed() bool { return l.closed.Err() != nil }

// offer passes a to a call of Accept. It fails if the listener is closed first.
func (l *listener) offer(a accepted) bool {
	select {
	case l.accepted <- a:
		return true
	case <-l.closed.Done():
		return false
	}
}

func (l *listener) acceptConns() {
	for {
		conn, err := l.Listener.Accept()
		if err == nil {
			go l.serve(conn.(secureConn))
		} else if !l.offer(accepted{err: err}) { // the server decides whether to try again, and when
			return
		}
	}
}

// serve makes the handshake, and then offers the connection or its streams.
func (l *listener) serve(conn secureConn) {
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	err := conn.HandshakeContext(l.closed)
	_ = conn.SetDeadline(time.Time{})
	if err == nil && hasStreams(conn) {
		l.serveStreams(newSession(conn, true))
		return
	}
	// After a failed handshake, the server gets the same error from the connection, and logs it.
	if !l.offer(accepted{conn: conn}) {
		_ = conn.Close()
	}
}

// serveStreams offers the streams of s until its connection is closed.
func (l *listener) serveStreams(s *session) {
	l.mu.Lock()
	l.sessions[s] = true
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.sessions, s)
	}()
	defer context.AfterFunc(l.closed, func() { s.end(false) })()
	go endWhenUnused(s)
	s.release(nil)

	filesVersion := l.filesVersion()
	for {
		raw, err := s.mux.AcceptStream()
		if err != nil {
			return
		}
		if l.isClosed() || l.filesVersion() != filesVersion || !s.hold(math.MaxInt) {
			_ = raw.Reset() // the dialer tries a new connection
			continue
		}
		stream := newStream(s, raw)
		stream.isStopping = l.isClosed
		stream.acknowledge = sync.OnceValue(func() error {
			_, err := stream.write([]byte{0})
			return err
		})
		if !l.offer(accepted{conn: stream}) {
			_ = raw.Reset()
			_ = stream.Close()
		}
	}
}

func endWhenUnused(s *session) {
	for ticks := time.Tick(unusedMax); ; {
		select {
		case <-ticks:
			s.end(true)
		case <-s.broken.Done():
			return
		}
	}
}
