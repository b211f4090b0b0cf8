package lookupclient

import (
	"net"
	"slices"
	"sync"
	"time"
)

// connsPerServer is how many connections are tracked per server. There can be several, because a
// connection that gRPC has abandoned stays open for five more seconds.
const connsPerServer = 4

// connLinger is how long connections stay open after their server has left the cluster.
const connLinger = 5 * time.Second

// connTracker tracks the network connections of a gRPC client, so that they can be closed directly.
// gRPC sends GOAWAY before it closes a connection, and blocks for seconds if the peer is
// unreachable. Its Close also does not wait for connections that it has already abandoned.
type connTracker struct {
	mu     sync.Mutex
	closed bool
	conns  map[string][]net.Conn // the latest connections by address, oldest first
}

func newConnTracker() *connTracker { return &connTracker{conns: map[string][]net.Conn{}} }

// Add tracks conn. It closes conn if CloseAll has been called.
func (l *connTracker) Add(address string, conn net.Conn) {
	l.mu.Lock()
	closed, list := l.closed, l.conns[address]
	l.conns[address] = append(list[max(0, len(list)-connsPerServer+1):], conn)
	l.mu.Unlock()
	if closed {
		_ = conn.Close()
	}
}

// newest returns the latest connection to a server, or nil if there is none.
func (l *connTracker) newest(address string) net.Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if list := l.conns[address]; len(list) > 0 {
		return list[len(list)-1]
	}
	return nil
}

// Retain closes the connections to all servers that are not in keep, after connLinger. The delay
// lets calls in flight finish. Without the close, gRPC would wait forever for a vanished server to
// acknowledge the shutdown.
func (l *connTracker) Retain(keep []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for address, list := range l.conns {
		if !slices.Contains(keep, address) {
			list = slices.Clone(list)
			time.AfterFunc(connLinger, func() { l.drop(address, list) })
		}
	}
}

// drop closes the given connections to a server, and stops tracking them.
func (l *connTracker) drop(address string, conns []net.Conn) {
	l.mu.Lock()
	l.conns[address] = slices.DeleteFunc(l.conns[address], func(c net.Conn) bool { return slices.Contains(conns, c) })
	if len(l.conns[address]) == 0 {
		delete(l.conns, address)
	}
	l.mu.Unlock()
	for _, conn := range conns {
		_ = conn.Close()
	}
}

// CloseAll closes all tracked connections, and any that are added later.
func (l *connTracker) CloseAll() {
	l.mu.Lock()
	l.closed = true
	var all []net.Conn
	for _, list := range l.conns {
		all = append(all, list...)
	}
	l.mu.Unlock()
	for _, conn := range all {
		_ = conn.Close()
	}
}
