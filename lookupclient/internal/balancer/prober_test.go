package balancer

import (
	"context"
	"testing"
	"testing/synctest"

	grpcbalancer "google.golang.org/grpc/balancer"
)

// A waiting call is registered with its current server, and unregistered when it finishes.
func TestProber_TracksWaitingCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewProber(nil, NewRegistry(), NewConnTracker(), nil)
		ctx, cancel := context.WithCancel(t.Context())
		w := &WatchedCall{ctx: ctx}
		r := &Route{}
		waitedFor := func() (list []string) {
			for address := range p.servers.servers {
				if p.hasWaiters(address) {
					list = append(list, address)
				}
			}
			return list
		}
		p.followCall(w, r)                        // no server is picked yet
		for _, to := range []string{"s1", "s2"} { // gRPC moves a call that it could not send
			r.only = to
			if _, err := servers(2).Pick(grpcbalancer.PickInfo{Ctx: r.Context(ctx)}); err != nil {
				t.Fatal(err)
			}
			// no server was ever connected, so none is probed
			if !p.hasWaiters(to) || len(waitedFor()) != 1 || p.servers.record(to).probing {
				t.Errorf("after a pick of %s, waiting = %v, want only that server and no probe", to, waitedFor())
			}
		}
		cancel()
		synctest.Wait()
		if len(waitedFor()) != 0 {
			t.Errorf("after the call, waiting = %v, want none", waitedFor())
		}
		p.addWaiter("s1", w)
		if len(waitedFor()) != 0 {
			t.Error("a finished call is still registered")
		}
		p.Close()
		if p.begin("s1") {
			t.Error("a closed prober started a probe")
		}
	})
}
