package balancer

import (
	"testing"
	"testing/synctest"
	"time"

	grpcbalancer "google.golang.org/grpc/balancer"
	"google.golang.org/grpc/resolver"
)

// stuckClientConn creates connections whose shutdown takes as long as gRPC's to an unreachable server.
type stuckClientConn struct {
	grpcbalancer.ClientConn
	closed chan struct{}
}

func (c stuckClientConn) NewSubConn([]resolver.Address, grpcbalancer.NewSubConnOptions) (grpcbalancer.SubConn, error) {
	return stuckSubConn{closed: c.closed}, nil
}

type stuckSubConn struct {
	grpcbalancer.SubConn
	closed chan struct{}
}

func (s stuckSubConn) Shutdown() {
	time.Sleep(5 * time.Second)
	close(s.closed)
}

func TestBalancer_DoesNotWaitForShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cc := stuckClientConn{closed: make(chan struct{})}
		tracking := &stateTrackingConn{cc, &fallbackBalancer{subConns: map[string]*subConnState{}}}
		sc, err := tracking.NewSubConn([]resolver.Address{{Addr: "s1:7420"}}, grpcbalancer.NewSubConnOptions{})
		if err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		sc.Shutdown()
		if took := time.Since(begin); took != 0 {
			t.Errorf("Shutdown blocked the balancer for %v", took)
		}
		<-cc.closed
	})
}
