package streams

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// This file has a network in virtual time. TLS is left out: the tests of package peertls cover it.

// wire is one direction of a connection. Its send buffer is empty: a write takes as long as sending does.
type wire struct {
	delay          time.Duration
	bytesPerSecond int // zero if unlimited
	closed         chan struct{}

	mu       sync.Mutex
	changed  *sync.Cond
	packets  []packet
	isPaused bool // nothing arrives meanwhile
	isClosed bool
}

type packet struct {
	data    []byte
	arrival time.Time
}

func (w *wire) change(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	w.changed.Broadcast()
}

func (w *wire) write(p []byte) (n int, err error) {
	if w.bytesPerSecond > 0 {
		select {
		case <-time.After(time.Duration(len(p)) * time.Second / time.Duration(w.bytesPerSecond)):
		case <-w.closed:
		}
	}
	w.change(func() {
		if w.isClosed {
			err = net.ErrClosed
			return
		}
		w.packets, n = append(w.packets, packet{slices.Clone(p), time.Now().Add(w.delay)}), len(p)
	})
	time.AfterFunc(w.delay, func() { w.change(func() {}) }) // wakes the reader
	return n, err
}

func (w *wire) read(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.packets) == 0 || w.isPaused || time.Now().Before(w.packets[0].arrival) {
		if w.isClosed {
			return 0, io.EOF
		}
		w.changed.Wait()
	}
	n := copy(p, w.packets[0].data)
	if w.packets[0].data = w.packets[0].data[n:]; len(w.packets[0].data) == 0 {
		w.packets = w.packets[1:]
	}
	return n, nil
}

// end is one end of a connection.
type end struct {
	net.Conn // nil
	in, out  *wire
}

func (e *end) Read(p []byte) (int, error)  { return e.in.read(p) }
func (e *end) Write(p []byte) (int, error) { return e.out.write(p) }
func (e *end) LocalAddr() net.Addr         { return &net.TCPAddr{} }
func (e *end) RemoteAddr() net.Addr        { return &net.TCPAddr{} }
func (e *end) SetDeadline(time.Time) error { return nil }

// Close also discards the data that is on its way, as a kernel may.
func (e *end) Close() error {
	for _, w := range []*wire{e.in, e.out} {
		w.change(func() {
			if !w.isClosed {
				close(w.closed)
			}
			w.isClosed, w.packets = true, nil
		})
	}
	return nil
}

func (e *end) setPaused(isPaused bool) {
	for _, w := range []*wire{e.in, e.out} {
		w.change(func() { w.isPaused = isPaused })
	}
}

// negotiated is a connection after its handshake.
type negotiated struct {
	net.Conn
	protocol string
}

func (c negotiated) HandshakeContext(context.Context) error { return nil }
func (c negotiated) NetConn() net.Conn                      { return c.Conn }
func (c negotiated) ConnectionState() tls.ConnectionState {
	return tls.ConnectionState{NegotiatedProtocol: c.protocol}
}

// port is the listener below [Listen].
type port struct {
	conns  chan net.Conn
	closed chan struct{}
	close  func()
}

func (p *port) Addr() net.Addr { return &net.TCPAddr{} }
func (p *port) Close() error   { p.close(); return nil }
func (p *port) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

// network has a dialer and a listener. Set its first fields before the first dial.
type network struct {
	t              *testing.T
	delay          time.Duration // one way
	bytesPerSecond int
	protocol       string
	beforeConnect  func(waited time.Duration) error

	dialer                   *Dialer
	listener                 net.Listener
	port                     *port
	dialerFiles, serverFiles atomic.Uint64

	mu    sync.Mutex
	conns []*end // the server's ends
}

func inVirtualTime(t *testing.T, test func(*testing.T, *network)) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		t.Cleanup(func() {
			n.close()
			time.Sleep(time.Minute) // for the goroutines that wait for a timer
		})
		test(t, n)
	})
}

func newNetwork(t *testing.T) *network {
	n := &network{t: t, protocol: Protocol, beforeConnect: func(time.Duration) error { return nil }}
	n.port = &port{conns: make(chan net.Conn, 100), closed: make(chan struct{})}
	n.port.close = sync.OnceFunc(func() { close(n.port.closed) })
	n.listener = Listen(n.port, n.serverFiles.Load)
	n.dialer = &Dialer{Connect: n.connect, ReuseMax: time.Minute, FilesVersion: n.dialerFiles.Load, Slots: SlotsFor}
	return n
}

func (n *network) close() {
	n.breakAll()
	_ = n.listener.Close()
}

func (n *network) connect(_ context.Context, _ string, waited time.Duration) (net.Conn, error) {
	if err := n.beforeConnect(waited); err != nil {
		return nil, err
	}
	time.Sleep(4 * n.delay) // the round trips of TCP and TLS
	select {
	case <-n.port.closed:
		return nil, errNoServer
	default:
	}
	newWire := func() *wire {
		w := &wire{delay: n.delay, bytesPerSecond: n.bytesPerSecond, closed: make(chan struct{})}
		w.changed = sync.NewCond(&w.mu)
		return w
	}
	server := &end{in: newWire(), out: newWire()}
	n.mu.Lock()
	n.conns = append(n.conns, server)
	n.mu.Unlock()
	n.port.conns <- negotiated{Socket(server), n.protocol}
	return negotiated{Socket(&end{in: server.out, out: server.in}), n.protocol}, nil
}

func (n *network) connections() []*end {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.conns)
}

// breakAll ends the connections, as the exit of the server's process does.
func (n *network) breakAll() {
	for _, c := range n.connections() {
		_ = c.Close()
	}
}

func (n *network) dial() (net.Conn, error) {
	return n.dialer.Dial(context.Background(), "tcp", "owner:1")
}

// pair returns both ends of a new stream.
func (n *network) pair() (client, server *Stream) {
	n.t.Helper()
	accepted := make(chan *Stream, 1)
	go func() {
		if conn, err := n.listener.Accept(); err == nil {
			_ = conn.(*Stream).HandshakeContext(context.Background())
			accepted <- conn.(*Stream)
		}
	}()
	conn, err := n.dial()
	if err != nil {
		n.t.Fatal(err)
	}
	client, server = conn.(*Stream), <-accepted
	n.t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return client, server
}

func (n *network) wantConnections(want int) {
	n.t.Helper()
	if got := len(n.connections()); got != want {
		n.t.Errorf("got %d connections, want %d", got, want)
	}
}

// wantExchange sends a byte each way, and returns how long that took.
func wantExchange(t *testing.T, client, server net.Conn) time.Duration {
	t.Helper()
	began := time.Now()
	for _, way := range [][2]net.Conn{{client, server}, {server, client}} {
		if _, err := way[0].Write([]byte{1}); err != nil {
			t.Fatal(err)
		}
		if _, err := way[1].Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
	}
	return time.Since(began)
}

// flood writes until that fails, and returns how much it has written.
func flood(conn net.Conn) (written int, err error) {
	for block := make([]byte, 32<<10); err == nil; {
		var n int
		n, err = conn.Write(block)
		written += n
	}
	return written, err
}
