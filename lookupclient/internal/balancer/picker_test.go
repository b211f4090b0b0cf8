package balancer

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	grpcbalancer "google.golang.org/grpc/balancer"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A failed call counts as sent if any pick has sent bytes, or if gRPC has not yet reported a pick
// as finished.
func TestRoute_MaybeSent(t *testing.T) {
	failed := status.Error(codes.Unavailable, "it broke")
	for name, test := range map[string]struct {
		ends []bool // for each finished pick, whether it sent bytes
		open int    // unfinished picks
		sent bool
	}{
		"no pick":                     {},
		"not sent":                    {ends: []bool{false}},
		"several picks, none sent":    {ends: []bool{false, false, false}},
		"sent":                        {ends: []bool{true}, sent: true},
		"sent, and the retry was not": {ends: []bool{true, false}, sent: true},
		"not sent, but the retry was": {ends: []bool{false, true}, sent: true},
		"unfinished pick":             {open: 1, sent: true},
		"unfinished retry":            {ends: []bool{false}, open: 1, sent: true},
	} {
		t.Run(name, func(t *testing.T) {
			p, r := &picker{servers: []readyServer{{nil, "s1"}}}, &Route{}
			for i := range len(test.ends) + test.open {
				result, err := p.Pick(grpcbalancer.PickInfo{Ctx: r.Context(context.Background())})
				if err != nil {
					t.Fatal(err)
				}
				if i < len(test.ends) {
					result.Done(grpcbalancer.DoneInfo{Err: failed, BytesSent: test.ends[i]})
				}
			}
			err := r.WrapError(failed)
			if MaybeSent(err) != test.sent {
				t.Errorf("sent %t, want %t", MaybeSent(err), test.sent)
			}
			if status.Code(err) != codes.Unavailable || status.Convert(err).Message() != "it broke" || !errors.Is(err, failed) {
				t.Errorf("got %v, want the original code, message and cause", err)
			}
		})
	}
	if err := (&Route{}).WrapError(nil); err != nil {
		t.Errorf("WrapError(nil) = %v", err)
	}
}

// chosen counts how many of n lookups go to each server.
func chosen(p *picker, d *Registry, n int) map[string]int {
	list := map[string]int{}
	for turn := range uint32(n) {
		list[p.choose(&Route{Servers: d, PreferNear: true}, turn).address]++
	}
	return list
}

func servers(n int) *picker {
	p := &picker{}
	for i := range n {
		p.servers = append(p.servers, readyServer{address: fmt.Sprint("s", i+1)})
	}
	return p
}

// With any number of servers, each gets an occasional lookup to measure its latency. The near ones
// share the rest.
func TestPicker_PrefersNearAndExplores(t *testing.T) {
	for n := 1; n <= 9; n++ {
		p, d := servers(n), NewRegistry()
		for i, s := range p.servers {
			d.ObserveLookup(s.address, 10*time.Millisecond)
			if i == n/2 {
				d.ObserveLookup(s.address, time.Millisecond)
				d.servers[s.address].latency = time.Millisecond
			}
		}
		list := chosen(p, d, exploreEvery*n*4)
		for i, s := range p.servers {
			if i == n/2 {
				continue
			}
			if list[s.address] != 4 {
				t.Errorf("%d servers, %s is distant: lookups = %v, want 4 for it", n, s.address, list)
			}
		}
		if len(list) != n {
			t.Errorf("%d servers: lookups = %v, want some for each", n, list)
		}
	}
	p, d := servers(4), NewRegistry()
	// the last exceeds twice the lowest plus nearSlack
	for i, took := range []time.Duration{1000, 1100, 2400, 2600} {
		d.ObserveLookup(p.servers[i].address, took*time.Microsecond)
	}
	list := chosen(p, d, 6400)
	for i, want := range []int{2125, 2125, 2125, 25} {
		if got := list[p.servers[i].address]; got < want-25 || got > want+25 {
			t.Errorf("lookups that went to %s: %d, want %d: %v", p.servers[i].address, got, want, list)
		}
	}
}

// An unhealthy server is avoided until it reports ready, and is not near until it has served its
// probation. If all servers are unhealthy, all are used.
func TestPicker_AvoidsUnhealthy(t *testing.T) {
	p, d := servers(3), NewRegistry()
	for _, s := range p.servers {
		d.ObserveLookup(s.address, time.Millisecond)
	}
	d.MarkUnhealthy("s1")
	if list := chosen(p, d, 1000); list["s1"] != 0 || list["s2"] == 0 || list["s3"] == 0 {
		t.Errorf("s1 is unhealthy: lookups = %v, want them on s2 and s3 only", list)
	}
	if got := d.dueForProbe(); len(got) != 0 {
		t.Errorf("dueForProbe right after a probe = %v, want none", got)
	}
	d.servers["s1"].probedAt = time.Now().Add(-reprobeInterval)
	if got := d.dueForProbe(); len(got) != 1 || got[0] != "s1" || len(d.dueForProbe()) != 0 {
		t.Errorf("dueForProbe = %v, want s1, once", got)
	}
	d.markLeft("s1")
	d.ObserveLookup("s1", 0) // it responds, but is not ready
	if list := chosen(p, d, 1000); list["s1"] != 0 {
		t.Errorf("s1 is not ready: lookups = %v, want none for it", list)
	}
	d.markReady("s1")
	if list := chosen(p, d, 1000); list["s1"] == 0 || list["s1"] > 20 {
		t.Errorf("s1 is on probation: lookups = %v, want 1 to 20 for it", list)
	}
	for range probationLookups {
		d.ObserveLookup("s1", time.Millisecond)
	}
	if list := chosen(p, d, 1000); list["s1"] < 300 {
		t.Errorf("s1 has recovered: lookups = %v, want at least 300 for it", list)
	}
	for _, s := range p.servers {
		d.MarkUnhealthy(s.address)
	}
	if list := chosen(p, d, 999); len(list) != 3 || list["s1"] < 300 {
		t.Errorf("all are unhealthy: lookups = %v, want them spread evenly", list)
	}
	d.ObserveLookup("s2", time.Millisecond)
	for turn := range uint32(300) { // writes go to healthy servers
		if s := p.choose(&Route{Servers: d}, turn); s.address != "s2" {
			t.Fatalf("chose the unhealthy %s, want s2", s.address)
		}
	}
	r := &Route{Servers: d, PreferNear: true, Avoid: "s2"}
	for turn := range uint32(300) {
		if s := p.choose(r, turn); s.address == "s2" {
			t.Fatal("chose s2, which the route avoids")
		}
	}
	if s := servers(1).choose(&Route{Servers: d, PreferNear: true, Avoid: "s1"}, 1); s != nil {
		t.Errorf("chose %v, want nil if the only server is avoided", s)
	}
	if s := p.choose(&Route{only: "s4"}, 1); s != nil {
		t.Errorf("chose %v, want nil for a server that is not connected", s)
	}
}
