package leaderdial

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/balancer"
)

// This file has the life of one connection. Each has a watch, a WatchLeader stream, which does three jobs:
// it names the server behind the address, reports new leaders, and ends if the connection does.
// A connection is kept for exactly as long as its watch lasts.

// serverConn is a connection to a server. Its watch, the attempts and the member's stream share it.
type serverConn struct {
	address string
	rpc     *grpc.ClientConn
	sockets *balancer.ConnTracker
	users   atomic.Int32

	decided chan struct{} // closed once it is kept, or it is clear that it will not be
	health  atomic.Int32
	term    atomic.Uint64 // of its latest report

	watching context.Context
	endWatch context.CancelFunc
}

// The health of a connection. A suspect one may have died unnoticed, but its server may also be busy. Closing
// it would then cause handshakes that make the server busier, so it stays until a new one replaces it.
const (
	connTrusted int32 = iota
	connProbed        // a probe is waiting; its response restores the trust
	connSuspect       // that probe is overdue, so attempts avoid the connection
)

func (c *serverConn) isSuspect() bool { return c.health.Load() == connSuspect }

// release closes the connection if it has no other user. gRPC would otherwise redial it every second.
func (c *serverConn) release() {
	if c.users.Add(-1) == 0 {
		c.sockets.CloseAll()
		_ = c.rpc.Close()
	}
}

// connect starts to open a connection, and does not wait for it. The caller must release it.
func (d *Dialer) connect(address string) (*serverConn, error) {
	rpc, sockets, err := d.Cluster.ConnectTo(address)
	if err != nil {
		return nil, err
	}
	c := &serverConn{address: address, rpc: rpc, sockets: sockets, decided: make(chan struct{})}
	c.watching, c.endWatch = context.WithCancel(d.ctx)
	c.users.Store(2) // the caller and the watch
	d.Tasks.Go(func() {
		defer c.release()
		d.watch(c)
	})
	return c, nil
}

// watch keeps c, and passes on its server's reports of the leader, until c fails or is replaced.
// It returns early if that server has a connection already, or belongs to another cluster.
func (d *Dialer) watch(c *serverConn) {
	defer c.endWatch()
	timeout := time.AfterFunc(streamOpenTimeout, c.endWatch)
	stream, report := d.openWatch(c)
	timeout.Stop()
	isKept := report != nil && d.kept.add(report.Server, c)
	close(c.decided)
	if !isKept {
		return
	}
	defer d.kept.remove(c)
	for err := error(nil); err == nil; report, err = stream.Recv() {
		c.term.Store(report.Term)
		d.reports.add(report)
	}
}

// openWatch returns a WatchLeader stream and its first message. Both are nil unless a server of the
// member's own cluster has responded.
func (d *Dialer) openWatch(c *serverConn) (apiv1.Cluster_WatchLeaderClient, *apiv1.WatchLeaderResponse) {
	stream, err := apiv1.NewClusterClient(c.rpc).WatchLeader(d.Cluster.ID.Attach(c.watching), &apiv1.WatchLeaderRequest{})
	if err != nil {
		return nil, nil
	}
	first, err := stream.Recv()
	if err != nil {
		return nil, nil
	}
	if own, _ := d.Cluster.ID.CheckStream(stream); !own {
		return nil, nil
	}
	return stream, first
}
