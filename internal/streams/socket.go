package streams

import (
	"bufio"
	"net"
	"sync/atomic"
)

// socketBufferBytes is how much a shared connection reads or writes with one system call.
const socketBufferBytes = 64 << 10

// socket is the connection below TLS. crypto/tls makes a system call for each record. On a shared connection,
// socket joins those calls, so that the requests of a backlog share them.
type socket struct {
	net.Conn
	reader *bufio.Reader // nil unless the connection is shared

	holdsWrites atomic.Bool // another write is certain to follow at once
	held        []byte      // no lock: crypto/tls serializes writes
}

// Socket prepares a TCP connection for streams. Call it before adding TLS. Unless the handshake negotiates
// [Protocol], the result passes each call on to conn.
func Socket(conn net.Conn) net.Conn { return &socket{Conn: conn} }

// Sockets applies [Socket] to each connection of l.
func Sockets(l net.Listener) net.Listener { return socketListener{l} }

type socketListener struct{ net.Listener }

// Accept implements [net.Listener].
func (l socketListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return Socket(conn), nil
}

// share switches the buffers on. No read or write may be in progress.
func (s *socket) share() {
	s.reader = bufio.NewReaderSize(s.Conn, socketBufferBytes)
	if tcp, ok := unwrap[*net.TCPConn](s); ok {
		limitUnsent(tcp)
	}
}

// Read implements [net.Conn].
func (s *socket) Read(p []byte) (int, error) {
	if s.reader == nil {
		return s.Conn.Read(p)
	}
	return s.reader.Read(p)
}

// Write implements [net.Conn].
func (s *socket) Write(p []byte) (int, error) {
	holds := s.holdsWrites.Load()
	if !holds && len(s.held) == 0 {
		return s.Conn.Write(p)
	}
	s.held = append(s.held, p...)
	if holds && len(s.held) < socketBufferBytes {
		return len(p), nil
	}
	_, err := s.Conn.Write(s.held)
	s.held = s.held[:0]
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

// NetConn returns the wrapped connection.
func (s *socket) NetConn() net.Conn { return s.Conn }

// unwrap returns the first connection of type T that conn is or wraps.
func unwrap[T net.Conn](conn net.Conn) (T, bool) {
	for {
		found, ok := conn.(T)
		wrapper, wraps := conn.(interface{ NetConn() net.Conn })
		if ok || !wraps {
			return found, ok
		}
		conn = wrapper.NetConn()
	}
}
