package main

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// The hosts are only names. Each connection goes to the server's socket.
	firstHost, secondHost = "127.0.0.1", "127.0.0.2"
	// synTimeout is how long Linux tries to reach a silent address.
	synTimeout = 127 * time.Second
)

// network is the way to the server. It is a dialer, because a proxy cannot make a dial hang.
//
//	Fault       Open connections  New connections
//	silent      lose their data   hang, if they begin during the outage
//	closed      are closed        are closed during the outage
//	first-host  are closed        hang, if they go to the first host
type network struct {
	opened atomic.Int64 // since the fault began

	mu       sync.Mutex
	failedAt time.Time
	links    []*link
}

// fail begins the fault.
func (n *network) fail() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.failedAt = time.Now()
	n.opened.Store(0)
	for _, l := range n.links {
		switch *networkFault {
		case "silent":
			l.isSilent.Store(true)
		case "closed", "first-host":
			l.cut()
		}
	}
}

func (n *network) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	n.mu.Lock()
	hasFailed := !n.failedAt.IsZero()
	isOut := hasFailed && time.Since(n.failedAt) < *outage
	n.mu.Unlock()
	isSilent := *networkFault == "silent" && isOut
	isDead := *networkFault == "first-host" && hasFailed && strings.HasPrefix(address, firstHost)
	if isSilent || isDead {
		return nil, hang(ctx)
	}
	conn, err := new(net.Dialer).DialContext(ctx, "unix", *socket)
	if err != nil {
		return nil, err
	}
	l := &link{UnixConn: conn.(*net.UnixConn), network: n}
	if *networkFault == "closed" && isOut {
		l.cut()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links = append(n.links, l)
	return l, nil
}

// Dial and DialTimeout complete pq.Dialer.
func (n *network) Dial(kind, address string) (net.Conn, error) {
	return n.DialContext(context.Background(), kind, address)
}

func (n *network) DialTimeout(kind, address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return n.DialContext(ctx, kind, address)
}

func hang(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
	case <-time.After(synTimeout):
		return &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ETIMEDOUT}
	}
}

// link is a connection to the server.
type link struct {
	*net.UnixConn
	network             *network
	isSilent, isCounted atomic.Bool
}

// cut acts as if the peer had closed a TCP connection: a write still succeeds, and a read gets EOF.
func (l *link) cut() {
	l.isSilent.Store(true)
	_ = l.CloseRead()
	_ = l.CloseWrite()
}

// Read counts a connection at the server's first response. A request to cancel gets none.
func (l *link) Read(p []byte) (int, error) {
	n, err := l.UnixConn.Read(p)
	if n > 0 && !l.isCounted.Swap(true) {
		l.network.opened.Add(1)
	}
	return n, err
}

func (l *link) Write(p []byte) (int, error) {
	if l.isSilent.Load() {
		return len(p), nil
	}
	return l.UnixConn.Write(p)
}
