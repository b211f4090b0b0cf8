package leaderdial

import (
	"context"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient/apiv1"
)

// This file tells a kept connection that has died unnoticed from one whose server is only busy with
// the other members. The first needs a new connection soon. For the second, a handshake adds to the load.

// patienceMax, even if doubled, ends before the attempt does.
const patienceMax = streamOpenTimeout/2 - 100*time.Millisecond

// patience returns how long a server may take to accept a stream on a kept connection: a third of the rest
// of the lease. It doubles for a connection that [Dialer.hasReported].
func (d *Dialer) patience() time.Duration {
	left := d.LeaseLeft()
	if left <= 0 {
		return patienceMax
	}
	return min(max(dialStagger, left/3), patienceMax)
}

// whenOverdue returns a channel that is closed when the patience with an endpoint ends, unless ctx is done first.
func (d *Dialer) whenOverdue(ctx context.Context, endpoint string) <-chan struct{} {
	overdue, patience := make(chan struct{}), d.patience()
	d.Tasks.Go(func() {
		if ctxtime.Wait(ctx, patience) && d.hasReported(endpoint) {
			ctxtime.Sleep(ctx, patience)
		}
		if ctx.Err() == nil {
			close(overdue)
		}
	})
	return overdue
}

// hasReported reports whether the kept connection of an endpoint has delivered the news of a successor.
// It has then survived the old leader's failure.
func (d *Dialer) hasReported(endpoint string) bool {
	c := d.acquireKept(endpoint)
	if c == nil {
		return false
	}
	defer c.release()
	return d.reports.isSuccessor(c.term.Load())
}

// Probe sends a request on each kept connection. Call it if a keepalive is late: a firewall may have
// forgotten all connections, and the search would lose a part of the lease on each.
func (d *Dialer) Probe() {
	for _, c := range d.kept.all() {
		d.probe(c)
	}
}

// SuspectUnresponsive suspects the kept connections on which a probe is still waiting.
func (d *Dialer) SuspectUnresponsive() {
	for _, c := range d.kept.all() {
		c.health.CompareAndSwap(connProbed, connSuspect)
	}
}

// suspect makes later attempts open a new connection instead of c, until c responds.
func (d *Dialer) suspect(c *serverConn) {
	d.probe(c)
	c.health.CompareAndSwap(connProbed, connSuspect)
}

// probe sends a request on c, unless one is waiting there.
func (d *Dialer) probe(c *serverConn) {
	if !c.health.CompareAndSwap(connTrusted, connProbed) {
		return
	}
	d.Tasks.Go(func() {
		// A server answers this from memory. Any response will do; if the connection has failed, its watch ends too.
		_, _ = apiv1.NewClusterClient(c.rpc).Discover(d.Cluster.ID.Attach(c.watching), &apiv1.DiscoverRequest{})
		c.health.Store(connTrusted)
	})
}
