package sim

import (
	"context"
	"errors"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// An idle cluster keeps its leader and term for two minutes. The test logs the cost of simulating
// idle servers.
func TestServers_IdleKeepLeader(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const duration = 2 * time.Minute
	p := Plan{Seed: 1, Servers: 3, Latency: time.Millisecond, Tail: 1, Rates: map[string]int64{}}
	for _, s := range p.hosts("s", p.Servers) {
		p.Rates[s] = 100
	}
	status := func(w *world) map[string]uint64 { // terms by reported leader
		leaders := map[string]uint64{}
		for _, s := range w.hosts("s", w.Servers) {
			c := w.client("operator", s)
			w.eventually(time.Now(), s+" has a leader", func(ctx context.Context) error {
				r, err := apiv1.NewClusterClient(c.Conn()).ServerStatus(ctx, &apiv1.ServerStatusRequest{})
				if err == nil && r.Leader == "" {
					err = errors.New("it has none")
				}
				if err == nil {
					leaders[r.Leader] = r.Term
				}
				return err
			})
			_ = c.Close()
		}
		return leaders
	}
	begin := time.Now() // real time, outside the bubble
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, p)
		w.setKinds()
		before := status(w)
		time.Sleep(duration)
		if after := status(w); len(before) != 1 || !maps.Equal(before, after) || w.violations != nil {
			t.Errorf("terms by leader = %v, and %v later %v, violations %q; want one leader, unchanged", before, duration, after, w.violations)
		}
		w.close()
	})
	t.Logf("%v of the life of %d servers in %v", duration, p.Servers, time.Since(begin).Round(time.Millisecond))
}

// Without faults, owners do not change during two minutes of lookups. The test logs the cost of the
// simulation.
func TestCluster_StableWithoutFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const duration = 2 * time.Minute
	p := Plan{Seed: 1, Servers: 3, Members: 2, Clients: 2, Length: duration, Latency: time.Millisecond, Tail: 1, Rates: map[string]int64{}}
	for _, h := range p.allHosts() {
		p.Rates[h] = 100
	}
	begin, lookups := time.Now(), 0 // real time, outside the bubble
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, p)
		w.setKinds()
		for _, m := range p.hosts("m", p.Members) {
			w.revive(m)
		}
		ctx := context.Background()
		owners := map[placement.Identity]placement.Epoch{}
		var clients []*lookupclient.Client
		for _, name := range p.hosts("c", p.Clients) {
			c := w.client(name)
			clients = append(clients, c)
			for n := range identities {
				x, _, err := c.Place(ctx, identity(0, n))
				if err != nil {
					t.Fatal(err)
				}
				if before, seen := owners[x.Identity]; seen && before != x.Epoch {
					t.Errorf("%v was placed again, want a stable epoch", x.Identity)
				}
				owners[x.Identity] = x.Epoch
			}
		}
		for until := time.Now().Add(duration); time.Now().Before(until); time.Sleep(time.Second) {
			for i, c := range clients {
				id := identity(0, lookups%identities)
				lookups++
				x, err := c.Lookup(ctx, id)
				if err != nil || x.Epoch != owners[id] {
					t.Fatalf("c%d: Lookup(%v), want epoch %d: got %+v, %v", i+1, id, owners[id], x, err)
				}
			}
		}
		for _, c := range clients {
			_ = c.Close()
		}
		w.close()
		if w.violations != nil {
			t.Errorf("violations = %q, want none", w.violations)
		}
	})
	t.Logf("%v of the life of %d servers, %d members with %d identities, and %d clients with %d look-ups in %v",
		duration, p.Servers, p.Members, identities, p.Clients, lookups, time.Since(begin).Round(time.Millisecond))
}
