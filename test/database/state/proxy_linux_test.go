package state

import (
	"net"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/berth/berth/internal/proctest"
)

// proxy is the network between a library and its database.
type proxy struct {
	t        testing.TB
	listener *net.TCPListener
	address  *net.TCPAddr
	accepted atomic.Int64
	relays   atomic.Int64                  // the connections that are still open
	next     atomic.Pointer[heldStatement] // waits for its packet

	mu      sync.Mutex
	clients []net.Conn
	dead    map[net.Conn]death

	isRecording bool
	packets     []string // from the library
}

// death is how a connection fails once the library uses it. Until then, it looks healthy.
type death int

const (
	silent    death = iota + 1 // the database's host has vanished
	forgotten                  // that host has restarted, and resets the connection
)

// heldStatement is a statement that stays in flight until the test delivers it.
type heldStatement struct {
	t        testing.TB
	pattern  *regexp.Regexp
	arrived  chan struct{}
	released chan struct{}
	closed   chan struct{} // the server has closed the statement's connection
}

func newProxy(t testing.TB, d *database) *proxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &proxy{t: t, listener: listener.(*net.TCPListener), address: listener.Addr().(*net.TCPAddr)}
	t.Cleanup(p.cut)
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			p.accepted.Add(1)
			p.relays.Add(1)
			p.mu.Lock()
			p.clients = append(p.clients, client)
			p.mu.Unlock()
			go p.relay(client, d.socket)
		}
	}()
	return p
}

func (p *proxy) relay(client net.Conn, socket string) {
	defer p.relays.Add(-1)
	defer client.Close()
	server, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket})
	if err != nil {
		return
	}
	defer server.Close()
	closed := make(chan struct{})
	defer close(closed)

	go func() {
		eachPacket(client, func(packet []byte) {
			switch p.deathOf(client) {
			case silent:
			case forgotten:
				_ = client.Close()
			default:
				p.keep(packet)
				p.awaitRelease(packet, closed)
				_, _ = server.Write(packet)
			}
		})
		_ = server.CloseWrite() // the server still runs what it has received
	}()
	eachPacket(server, func(packet []byte) { _, _ = client.Write(packet) })
}

func eachPacket(from net.Conn, handle func([]byte)) {
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		handle(buffer[:n])
	}
}

// record keeps the library's packets from now on.
func (p *proxy) record() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isRecording = true
}

func (p *proxy) keep(packet []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isRecording {
		p.packets = append(p.packets, string(packet))
	}
}

func (p *proxy) recordedPackets() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.packets)
}

// awaitRelease returns immediately, unless the packet is the one to hold.
func (p *proxy) awaitRelease(packet []byte, closed chan struct{}) {
	held := p.next.Load()
	if held == nil || !held.pattern.Match(packet) || !p.next.CompareAndSwap(held, nil) {
		return
	}
	held.closed = closed
	close(held.arrived)
	select {
	case <-held.released:
	case <-p.t.Context().Done():
	}
}

// hold holds the next packet from the library that matches a pattern.
func (p *proxy) hold(pattern string) *heldStatement {
	held := &heldStatement{t: p.t, pattern: regexp.MustCompile(pattern), arrived: make(chan struct{}), released: make(chan struct{})}
	p.next.Store(held)
	return held
}

// cut breaks the library's open connections. A held statement stays in flight.
func (p *proxy) cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, client := range p.clients {
		_ = client.Close()
	}
	p.clients = nil
}

// killOpen lets the library's open connections die. New ones work.
func (p *proxy) killOpen(how death) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dead = map[net.Conn]death{}
	for _, client := range p.clients {
		p.dead[client] = how
	}
}

// dropAllPackets makes the database's end of each open connection ignore even keepalives.
func (p *proxy) dropAllPackets() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, client := range p.clients {
		p.control(client.(*net.TCPConn), attachDropFilter)
	}
}

// dropNewConnections ignores each attempt to connect, until restore is called.
func (p *proxy) dropNewConnections() (restore func()) {
	p.control(p.listener, attachDropFilter)
	return func() {
		p.control(p.listener, func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0) })
	}
}

func attachDropFilter(fd int) error {
	dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll)
}

// control calls set with a socket's descriptor, unless the socket is closed.
func (p *proxy) control(socket syscall.Conn, set func(fd int) error) {
	raw, err := socket.SyscallConn()
	if err == nil {
		_ = raw.Control(func(fd uintptr) { err = set(int(fd)) })
	}
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *proxy) deathOf(client net.Conn) death {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.dead[client]
}

func (h *heldStatement) await() { receive(h.t, "the statement to hold", h.arrived) }

func (h *heldStatement) deliver() { close(h.released) }

// deliverLate delivers a statement whose connection is broken, and waits until the server has run it.
func (h *heldStatement) deliverLate() {
	h.deliver()
	receive(h.t, "the end of the held statement", h.closed)
}

func receive[T any](t testing.TB, what string, from <-chan T) T {
	t.Helper()
	select {
	case v := <-from:
		return v
	case <-time.After(proctest.Timeout):
		t.Fatalf("timed out waiting for %s", what)
		panic("unreachable")
	}
}
