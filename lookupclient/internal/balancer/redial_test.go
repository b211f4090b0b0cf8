package balancer

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRedialLater(t *testing.T) {
	const other = "s2:7420"
	for _, c := range []struct {
		name             string
		meanwhile        func(*Registry) // happens to the only other server
		earliest, latest time.Duration   // of the dials
	}{
		{"it works", func(*Registry) {}, redialMin, redialMax},
		{"it is lost", func(r *Registry) { r.setConnected(other, false) }, 0, redialCheckEvery},
		{"it stays unready", func(r *Registry) { r.markLeft(other) }, redialPatience, redialPatience + redialCheckEvery},
		{"it is unready for a second", func(r *Registry) {
			r.markLeft(other)
			time.Sleep(time.Second)
			r.markReady(other)
		}, redialMin, redialMax},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				servers := NewRegistry()
				e := NewEndpointSet(servers, EndpointConfig{Servers: []string{"s1:7420", other}, SpreadRedials: true})
				defer e.Close()
				servers.setConnected(other, true)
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
