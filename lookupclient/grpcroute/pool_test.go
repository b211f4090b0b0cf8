package grpcroute

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
)

// A new address evicts the connections that are idle, and not one with a long call.
func TestPool_ClosesIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRouter(nil, grpc.WithTransportCredentials(insecure.NewCredentials()))
		defer r.Close()
		acquire := func(address string) *pooledConn { // nothing is dialed before the first call
			c, err := r.pool.acquire(address)
			if err != nil {
				t.Fatal(err)
			}
			return c
		}
		idle, busy := acquire("[::1]:1"), acquire("127.0.0.1:2")
		r.pool.release(idle)
		time.Sleep(idleTimeout)
		acquire("127.0.0.1:3")
		if idle.GetState() != connectivity.Shutdown || acquire("127.0.0.1:2") != busy || len(r.pool.conns) != 2 {
			t.Errorf("idle is %v, busy is %v, and the pool has %d; want only idle shut down, and 2 connections", idle.GetState(), busy.GetState(), len(r.pool.conns))
		}
	})
}
