package integration_test

import (
	"fmt"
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
