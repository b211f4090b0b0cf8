package balancer

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

// silentServer responds to no call.
type silentServer struct{ grpc.ClientConnInterface }

func (silentServer) Invoke(ctx context.Context, _ string, _, _ any, _ ...grpc.CallOption) error {
	<-ctx.Done()
	return status.FromContextError(ctx.Err()).Err()
}

type closeRecorder struct {
	net.Conn
	closed bool
}

func (c *closeRecorder) Close() error {
	c.closed = true
	return nil
}

// gRPC replaces a connection that has used up its stream IDs, and open streams stay on the old one.
func TestProber_ClosesEarlierConnectionsToSilentServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var earlier, probed, later, other closeRecorder
		conns := NewConnTracker()
		conns.Add("s1", &earlier)
		conns.Add("s1", &probed)
		conns.Add("s2", &other)
		p := NewProber(silentServer{}, NewRegistry(), conns, func() {})
		defer p.Close()
		time.AfterFunc(deadConnTimeout/2, func() { conns.Add("s1", &later) })
		p.probeOnce("s1")
		if !earlier.closed || !probed.closed || later.closed || other.closed {
			t.Errorf("got closed: earlier %t, probed %t, later %t, other server %t; want only the first two",
				earlier.closed, probed.closed, later.closed, other.closed)
		}
	})
}
