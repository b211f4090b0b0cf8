package mtls

import (
	"crypto"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// This file makes the TLS handshake of an accepted connection wait in the queue of turns.go. A handshake
// requests a turn when the client's hello has arrived in full. The turn ends at the next read or write on the
// connection. So a turn covers only computation, and a slow client cannot hold one.

// turnWaitMax is how long a handshake waits for its turn. The connection's deadline applies too.
const turnWaitMax = 5 * time.Second

var errNoTurn = errors.New("the connection has ended while its handshake waited for a turn")

// turnListener wraps each accepted connection in a [turnConn].
type turnListener struct {
	net.Listener
	turns  *turns
	closed chan struct{}
	once   sync.Once
}

func newTurnListener(l net.Listener, q *turns) *turnListener {
	return &turnListener{Listener: l, turns: q, closed: make(chan struct{})}
}

// Accept implements [net.Listener].
func (l *turnListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &turnConn{Conn: c, listener: l}, nil
}

// Close closes the listener. It also fails the handshakes that are waiting for a turn, because they would
// delay the server's stop.
func (l *turnListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

// turnConn is the connection below TLS. It makes the handshake wait for a turn, and ends that turn.
type turnConn struct {
	net.Conn
	listener *turnListener
	turn     atomic.Pointer[turn] // nil unless a turn is in progress
	ahead    *readAhead           // for the next Read; no lock: crypto/tls serializes reads and the handshake
}

// readAhead is a background read of one byte, which [turnConn.whenGone] starts. The next Read returns its
// result.
type readAhead struct {
	done   chan struct{}
	failed chan struct{} // closed if the read has returned an error
	data   []byte
	err    error
}

// NetConn returns the wrapped connection.
func (c *turnConn) NetConn() net.Conn { return c.Conn }

// configInTurn waits for a turn, and then returns the result of config, with a key that signs only in a turn.
func (c *turnConn) configInTurn(config func() *tls.Config) (*tls.Config, error) {
	if err := c.awaitTurn(); err != nil {
		return nil, err
	}
	// config checks whether the TLS files have changed, which the server's other ports do too. If a crowd of
	// handshakes called it before their turns, those ports would have to wait behind them all.
	result := config()
	own := &result.Certificates[0]
	own.PrivateKey = turnSigner{own.PrivateKey.(crypto.Signer), c}
	return result, nil
}

// awaitTurn waits until c has a turn. It fails if the client disconnects, the listener is closed or
// turnWaitMax passes. It then closes c, so that crypto/tls cannot send an alert, which the client would
// report as a rejected certificate.
func (c *turnConn) awaitTurn() error {
	if c.turn.Load() != nil {
		return nil
	}
	t := c.listener.turns.request()
	if !c.awaitGrant(t) {
		c.listener.turns.end(t)
		_ = c.Close()
		return errNoTurn
	}
	c.turn.Store(t)
	return nil
}

// awaitGrant reports whether t has begun in time. It starts no background read if t has begun already.
func (c *turnConn) awaitGrant(t *turn) bool {
	select {
	case <-t.granted:
		return true
	default:
	}
	select {
	case <-t.granted:
		return true
	case <-c.whenGone():
	case <-c.listener.closed:
	case <-time.After(turnWaitMax):
	}
	return false
}

// whenGone returns a channel that is closed if the connection fails before the client sends more data. Only a
// read can show that the client has closed the connection, so whenGone starts one in the background.
func (c *turnConn) whenGone() <-chan struct{} {
	if c.ahead != nil {
		return c.ahead.failed
	}
	r := &readAhead{done: make(chan struct{}), failed: make(chan struct{}), data: make([]byte, 1)}
	c.ahead = r
	go func() {
		defer close(r.done)
		n, err := c.Conn.Read(r.data)
		r.data, r.err = r.data[:n], err
		if err != nil {
			close(r.failed)
		}
	}()
	return r.failed
}

func (c *turnConn) endTurn() {
	if c.turn.Load() == nil { // the usual case, after the handshake
		return
	}
	if t := c.turn.Swap(nil); t != nil {
		c.listener.turns.end(t)
	}
}

// Read implements [net.Conn].
func (c *turnConn) Read(b []byte) (int, error) {
	c.endTurn()
	r := c.ahead
	if r == nil || len(b) == 0 {
		return c.Conn.Read(b)
	}
	<-r.done
	c.ahead = nil
	return copy(b, r.data), r.err
}

// Write implements [net.Conn].
func (c *turnConn) Write(b []byte) (int, error) {
	c.endTurn()
	return c.Conn.Write(b)
}

// Close implements [net.Conn].
func (c *turnConn) Close() error {
	c.endTurn()
	return c.Conn.Close()
}

// turnSigner is a private key that signs only during a turn. Usually the turn that began at the client's
// hello is still in progress. But if the server has requested a second hello, to use another key exchange,
// writing that request has ended the turn, and Sign must wait for a new one.
type turnSigner struct {
	crypto.Signer
	conn *turnConn
}

// Sign implements [crypto.Signer].
func (s turnSigner) Sign(random io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	if err := s.conn.awaitTurn(); err != nil {
		return nil, err
	}
	return s.Signer.Sign(random, digest, opts)
}
