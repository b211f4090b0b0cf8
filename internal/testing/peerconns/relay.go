// Package peerconns counts the connections that one process opens to another, for the tests of Go
// services and of the agent. The owner of a key advertises the address of a [Relay], and a second process
// forwards requests to it. With TLS, each connection is also a handshake. The checks count, and time nothing.
package peerconns

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// Relay passes TCP connections on to an owner, and counts them.
type Relay struct {
	listener net.Listener
	owner    string
	accepted atomic.Int64

	// Locking these stalls the new connections, and the data of all connections.
	connecting, sending sync.RWMutex

	mu   sync.Mutex
	open []net.Conn
}

// NewRelay listens at address until the test ends.
func NewRelay(t testing.TB, address, owner string) *Relay {
	t.Helper()
	listener, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	r := &Relay{listener: listener, owner: owner}
	t.Cleanup(func() {
		_ = listener.Close()
		r.closeConnections()
	})
	go r.accept()
	return r
}

// Address returns the address at which the relay listens.
func (r *Relay) Address() string { return r.listener.Addr().String() }

func (r *Relay) accept() {
	for {
		client, err := r.listener.Accept()
		if err != nil {
			return
		}
		r.accepted.Add(1)
		r.mu.Lock()
		r.open = append(r.open, client)
		r.mu.Unlock()
		go r.relay(client)
	}
}

func (r *Relay) relay(client net.Conn) {
	defer func() { _ = client.Close() }()
	owner, err := r.dialOwner()
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(stallingWriter{owner, &r.sending}, client)
		_ = owner.Close()
	}()
	_, _ = io.Copy(client, owner)
}

func (r *Relay) dialOwner() (net.Conn, error) {
	r.connecting.RLock()
	defer r.connecting.RUnlock()
	return net.Dial("tcp", r.owner)
}

func (r *Relay) closeConnections() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, conn := range r.open {
		_ = conn.Close()
	}
	r.open = nil
}

// stallingWriter waits while its lock is held.
type stallingWriter struct {
	w    io.Writer
	lock *sync.RWMutex
}

func (s stallingWriter) Write(p []byte) (int, error) {
	s.lock.RLock()
	defer s.lock.RUnlock()
	return s.w.Write(p)
}
