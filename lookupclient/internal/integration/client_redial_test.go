package integration_test

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
)

// A client with TLS redials a lost server late, but its calls do not wait for that if the leader freezes.
func TestRedial_LeaderFreezesAfterRestarts(t *testing.T) {
	for _, restarts := range []int{1, 2} {
		t.Run(fmt.Sprint(restarts), func(t *testing.T) {
			withTLS(t, func(t *testing.T, w *tlsWorld) {
				files := w.issue("shop", time.Hour)
				useTLS := func(c *lookupclient.Config) { c.TLS = files }
				w.memberOf(w.clientWith("m", useTLS), "m", nil)
				client, leader := w.clientWith("c", useTLS), w.c.Leader(nil)
				time.Sleep(time.Second)
				mustPlace(t, client, cart(0))
				time.Sleep(time.Second)
				for _, follower := range w.c.Others(leader)[:restarts] {
					follower.Stop()
					follower.Start()
					time.Sleep(600 * time.Millisecond)
				}
				mustPlace(t, client, cart(1))

				leader.Isolate(true)
				elected := make(chan time.Time, 1)
				go func() {
					w.c.Leader(leader)
					elected <- time.Now()
				}()
				mustPlace(t, client, cart(2))
				if late := time.Since(<-elected); late > time.Second {
					t.Errorf("the placement has returned %v after the election, want at most 1s", late)
				}
			})
		})
	}
}

// A server that the client has yet to redial has not failed. So a slow server gets no spare connection.
func TestRedial_NoSpareMeanwhile(t *testing.T) {
	withTLS(t, func(t *testing.T, w *tlsWorld) {
		files, leader := w.issue("shop", time.Hour), w.c.Leader(nil)
		var leaderDials atomic.Int32
		w.memberOf(w.clientWith("m", func(c *lookupclient.Config) { c.TLS = files }), "m", nil)
		client := w.clientWith("c", func(c *lookupclient.Config) {
			dial := c.Dial
			c.TLS, c.Dial = files, func(ctx context.Context, address string) (net.Conn, error) {
				if address == leader.Host+":7420" {
					leaderDials.Add(1)
				}
				return dial(ctx, address)
			}
		})
		for i := range 10 { // the client finds the leader
			mustPlace(t, client, cart(i))
			time.Sleep(100 * time.Millisecond)
		}
		follower := w.c.Others(leader)[0]
		follower.Stop()
		follower.Start()

		w.c.Network.Delay(leader.Host, "c", 2500*time.Millisecond)
		mustPlace(t, client, cart(10))
		time.Sleep(100 * time.Millisecond)
		if got := leaderDials.Load(); got != 1 {
			t.Errorf("the client has dialed the slow server %d times, want once", got)
		}
	})
}
