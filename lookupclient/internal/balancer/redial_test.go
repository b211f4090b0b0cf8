package balancer

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRedialLater(t *testing.T) {
	const lost, other, third = "s1:7420", "s2:7420", "s3:7420"
	const latest = failoverTime + redialSpread
	for _, c := range []struct {
		name             string
		meanwhile        func(*Registry) // happens while only other is connected
		earliest, latest time.Duration   // of the dials
	}{
		{"it works", func(*Registry) {}, failoverTime, latest},
		{"it is lost", func(r *Registry) { r.noteLost(other) }, 0, redialTick},
		{"it stays unready", func(r *Registry) { r.markLeft(other) }, failoverTime, failoverTime + redialTick},
		{"it is unready for a second", func(r *Registry) {
			r.markLeft(other)
			time.Sleep(time.Second)
			r.markReady(other)
		}, failoverTime, latest},
		{"another failover follows", func(r *Registry) {
			r.noteConnected(third)
			time.Sleep(failoverTime - time.Millisecond)
			r.noteLost(third)
		}, 2 * failoverTime, failoverTime + latest},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				servers := NewRegistry()
				e := NewEndpointSet(servers, EndpointConfig{Servers: []string{lost, other, third}, SpreadRedials: true})
				defer e.Close()
				servers.noteConnected(other)
				servers.noteConnected(lost)
				servers.noteLost(lost)
				const clients = 200
				begin, dialed := time.Now(), make(chan time.Duration, clients)
				for range clients {
					e.redialLater(func() { dialed <- time.Since(begin) })
				}
				c.meanwhile(servers)
				first, last := <-dialed, time.Duration(0)
				for range clients - 1 {
					last = <-dialed
				}
				if first < c.earliest || last > c.latest || last < c.latest-2*time.Second {
					t.Errorf("dialed after %v to %v, want them spread over %v to %v", first, last, c.earliest, c.latest)
				}
			})
		})
	}
}
