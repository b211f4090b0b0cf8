//go:build linux

package database

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
)

// proxy relays a loopback port to a database's socket, and can cut one connection. To the client,
// that connection is broken. To the server, it stays open and silent, as if the machine had vanished.
type proxy struct {
	address string
	socket  atomic.Pointer[string] // where new connections go
	// cutAt reports whether to cut at a packet of the client. Nil cuts nothing.
	cutAt atomic.Pointer[func(packet []byte) bool]
	// held gets a function that sends that packet, and waits until the server has responded or closed.
	held chan func()
	// dropAt reports whether to drop a packet of the client, which then waits in vain. Nil drops nothing.
	dropAt atomic.Pointer[func(packet []byte) bool]

	// opened and closed count the connections.
	opened, closed atomic.Int64
	// silentUpTo is the number of the last connection whose packets are dropped.
	silentUpTo atomic.Int64
}

// failOver makes the open connections unresponsive. New ones work.
func (p *proxy) failOver() { p.silentUpTo.Store(p.opened.Load()) }

func newProxy(t testing.TB, socket string) *proxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	p := &proxy{address: listener.Addr().String(), held: make(chan func(), 1)}
	p.socket.Store(&socket)
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go p.relay(t.Context(), client, *p.socket.Load())
		}
	}()
	return p
}

func (p *proxy) relay(ctx context.Context, client net.Conn, socket string) {
	number := p.opened.Add(1)
	defer p.closed.Add(1)
	defer client.Close()
	// A driver may wait for an unresponsive connection when its pool is closed.
	stopWatch := context.AfterFunc(ctx, func() { _ = client.Close() })
	defer stopWatch()
	server, err := net.Dial("unix", socket)
	if err != nil {
		return
	}
	defer server.Close()
	responded := make(chan struct{}) // after the cut
	go func() {
		defer close(responded)
		defer client.Close()
		pump(server, func(packet []byte) error {
			_, err := client.Write(packet)
			return err
		})
	}()
	pump(client, func(packet []byte) error {
		if number <= p.silentUpTo.Load() {
			return nil
		}
		if drop := p.dropAt.Load(); drop != nil && (*drop)(packet) {
			return nil
		}
		if cut := p.cutAt.Load(); cut == nil || !(*cut)(packet) || !p.cutAt.CompareAndSwap(cut, nil) {
			_, err := server.Write(packet)
			return err
		}
		p.held <- func() {
			_, _ = server.Write(packet) // the server may have ended the session
			<-responded
		}
		_ = client.Close()
		<-ctx.Done()
		return net.ErrClosed
	})
}

func pump(from net.Conn, handle func(packet []byte) error) {
	buffer := make([]byte, 64<<10)
	for {
		if n, err := from.Read(buffer); err != nil || handle(buffer[:n]) != nil {
			return
		}
	}
}
