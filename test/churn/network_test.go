package churn

import (
	"context"
	"net"
	"sync"
	"sync/atomic"

	"github.com/berth/berth/raftnode/raftnodetest"
)

// countingHost counts the connections that a host has not closed. Like a file descriptor, a connection
// still counts after its peer has closed it.
type countingHost struct {
	host *raftnodetest.Host
	open *atomic.Int64
}

func (h countingHost) Dial(ctx context.Context, address string) (net.Conn, error) {
	return h.track(h.host.Dial(ctx, address))
}

func (h countingHost) Listen(address string) (net.Listener, error) {
	l, err := h.host.Listen(address)
	return countingListener{l, h}, err
}

func (h countingHost) track(conn net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	h.open.Add(1)
	return &countedConn{conn, sync.OnceFunc(func() { h.open.Add(-1) })}, nil
}

type countingListener struct {
	net.Listener
	host countingHost
}

func (l countingListener) Accept() (net.Conn, error) { return l.host.track(l.Listener.Accept()) }

type countedConn struct {
	net.Conn
	uncount func()
}

func (c *countedConn) Close() error {
	c.uncount()
	return c.Conn.Close()
}
