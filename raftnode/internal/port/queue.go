package port

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// queue is a net.Listener for connections that have completed the handshake.
type queue struct {
	port *Port
	addr net.Addr
	ch   chan net.Conn
	once sync.Once
	done chan struct{}
}

func newQueue(p *Port, addr net.Addr) *queue {
	return &queue{port: p, addr: addr, ch: make(chan net.Conn), done: make(chan struct{})}
}

// offer waits until Accept takes c. It closes c on a timeout, or if the queue or its port is
// closed.
func (q *queue) offer(c net.Conn) {
	select {
	case q.ch <- c:
	case <-q.done:
		_ = c.Close()
	case <-q.port.done:
		_ = c.Close()
	case <-time.After(handshakeTimeout):
		_ = c.Close()
	}
}

// Accept returns the next connection, or net.ErrClosed if the queue or its port is closed.
func (q *queue) Accept() (net.Conn, error) {
	select {
	case c := <-q.ch:
		return c, nil
	case <-q.done:
	case <-q.port.done:
	}
	return nil, net.ErrClosed
}

// Close unblocks Accept. The port stays open.
func (q *queue) Close() error {
	q.once.Do(func() { close(q.done) })
	return nil
}

// Addr returns the listening address or, for the Raft layer, the server's name.
func (q *queue) Addr() net.Addr { return q.addr }

// serverAddr is a server name used as a net.Addr. Raft sees only names, so that a server's network
// address can change.
type serverAddr string

// Network returns "server".
func (serverAddr) Network() string { return "server" }

// String returns the server name.
func (a serverAddr) String() string { return string(a) }

// Layer is a raft.StreamLayer that uses server names as addresses.
type Layer struct {
	*queue
	port *Port
}

// Dial connects to a server by its name.
func (l *Layer) Dial(server raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return l.port.dial(ctx, KindRaft, string(server))
}
