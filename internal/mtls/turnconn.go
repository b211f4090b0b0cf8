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

// This file makes a connection's handshake take [turns]. A turn begins when the client's hello has arrived
// in full, and ends before the server writes. So it never includes a wait for the client, however slow.

// turnWaitMax is how long a handshake waits for its turn. The connection's deadline applies too.
const turnWaitMax = 5 * time.Second

var errNoTurn = errors.New("the connection has ended while its handshake waited for a turn")

// turnListener returns each connection as a [turnConn].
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

// Close also drops the handshakes that are waiting, which would delay the server's stop.
func (l *turnListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

// turnConn is a connection below TLS whose handshake takes turns.
type turnConn struct {
	net.Conn
	listener *turnListener
	turn     atomic.Pointer[turn] // the one in progress
	ahead    *readAhead           // what the next Read returns; crypto/tls serializes reads and the handshake
}

// readAhead is a read of one byte in the background.
type readAhead struct {
	done   chan struct{}
	failed chan struct{} // closed if the read has returned an error
	data   []byte
	err    error
}

// NetConn returns the wrapped connection.
func (c *turnConn) NetConn() net.Conn { return c.Conn }

// configInTurn waits for a turn, and then calls config.
func (c *turnConn) configInTurn(config func() *tls.Config) (*tls.Config, error) {
	if err := c.awaitTurn(); err != nil {
		return nil, err
	}
	result := config() // in the turn, or the other ports would wait behind a crowd's checks of the files
	own := &result.Certificates[0]
	own.PrivateKey = turnSigner{own.PrivateKey.(crypto.Signer), c}
	return result, nil
}

// awaitTurn returns when c has a turn. If the client gives up first, it closes c, so that crypto/tls
// sends no alert: clients report one as a rejected certificate.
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

// whenGone returns a channel that is closed if the connection fails before the client sends anything more.
// Only a read shows that the client has closed it.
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

// turnSigner signs only in a turn. If the server has requested a second hello, for another key
// exchange, that write has ended the first turn.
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
