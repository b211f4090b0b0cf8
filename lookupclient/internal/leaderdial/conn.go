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
	probing atomic.Bool   // a probe has had no response yet

	// distrusted is done if the connection may have died unnoticed. That ends its watch.
	distrusted context.Context
	distrust   context.CancelFunc
}

// release closes the connection if it has no other user. gRPC would otherwise redial it every second.
func (c *serverConn) release() {
	if c.users.Add(-1) == 0 {
		c.distrust()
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
	c.distrusted, c.distrust = context.WithCancel(d.ctx)
	c.users.Store(2) // the caller and the watch
	d.Tasks.Go(func() {
		defer c.release()
		d.watch(c)
	})
	return c, nil
}

// watch keeps c, and passes on its server's reports of the leader, until c fails or is distrusted.
// It returns early if that server has a connection already, or belongs to another cluster.
func (d *Dialer) watch(c *serverConn) {
	ctx, cancel := context.WithCancel(c.distrusted)
	defer cancel()
	timeout := time.AfterFunc(streamOpenTimeout, cancel)
	stream, report := d.openWatch(ctx, c)
	timeout.Stop()
	isKept := report != nil && d.kept.add(report.Server, c)
	close(c.decided)
	if !isKept {
		return
	}
	defer d.kept.remove(c)
	for err := error(nil); err == nil; report, err = stream.Recv() {
		d.reports.add(report)
	}
}

// openWatch returns a WatchLeader stream and its first message. Both are nil unless a server of the
// member's own cluster has responded.
func (d *Dialer) openWatch(ctx context.Context, c *serverConn) (apiv1.Cluster_WatchLeaderClient, *apiv1.WatchLeaderResponse) {
	stream, err := apiv1.NewClusterClient(c.rpc).WatchLeader(d.Cluster.ID.Attach(ctx), &apiv1.WatchLeaderRequest{})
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

// discard keeps later attempts from using c. The streams on it continue.
func (d *Dialer) discard(c *serverConn) {
	d.kept.remove(c)
	c.distrust()
}

// Probe sends a request on each kept connection. Call it if a keepalive is late: a firewall may have
// forgotten all connections, and the search would lose a part of the lease on each.
func (d *Dialer) Probe() {
	for _, c := range d.kept.all() {
		if c.probing.Swap(true) {
			continue
		}
		d.Tasks.Go(func() {
			defer c.probing.Store(false)
			// Any response will do. If the connection has failed, its watch ends too.
			_, _ = apiv1.NewClusterClient(c.rpc).Discover(d.Cluster.ID.Attach(c.distrusted), &apiv1.DiscoverRequest{})
		})
	}
}

// DiscardUnresponsive discards the kept connections on which a probe is still waiting.
func (d *Dialer) DiscardUnresponsive() {
	for _, c := range d.kept.all() {
		if c.probing.Load() {
			d.discard(c)
		}
	}
}
