package raftnode_test

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// These benchmarks run three servers in child processes, and a member in this process.

// benchProcesses starts three servers and waits until they agree on a leader.
func benchProcesses(b *testing.B) (leader *process, others []*process) {
	b.Helper()
	var all []*process
	for _, s := range benchServers(b) {
		p := &process{benchServer: s}
		p.start(b)
		b.Cleanup(p.kill)
		all = append(all, p)
	}
	return leaderOf(b, all)
}

// awaitOwnLease repeats a lookup until the server serves it under its own read lease.
func awaitOwnLease(b *testing.B, p *process, id placement.Identity) {
	b.Helper()
	for begin := time.Now(); time.Since(begin) < 30*time.Second; time.Sleep(5 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		resp, err := apiv1.NewPlacementsClient(p.conn).Lookup(ctx, &apiv1.LookupRequest{Kind: id.Kind, Key: id.Key})
		cancel()
		if err == nil && resp.Read.Level == apiv1.Level_LEASED && resp.Read.ServedBy == p.Name {
			return
		}
	}
	b.Fatalf("%s has no read lease after 30 seconds", p.Name)
}

// BenchmarkRemoval measures Client.Remove: the owner is told to stop, it releases the identity, and
// the removal completes when no server can return the placement any longer. All followers hold read
// leases. The variant "stopped" first pauses one with SIGSTOP, so the removal waits for the rest of
// its lease.
func BenchmarkRemoval(b *testing.B) {
	leader, others := benchProcesses(b)
	client, err := lookupclient.Open(lookupclient.Config{Servers: []string{leader.GRPC}, Timeout: 30 * time.Second})
	if err != nil {
		b.Fatal(err)
	}
	defer client.Close()
	ctx := b.Context()
	cart := lookupclient.Kind{Run: func(a *lookupclient.Activation) { <-a.Context().Done() }}
	m, err := client.Join(ctx, lookupclient.MemberConfig{Name: "m1", Address: "h:1", Kinds: map[string]lookupclient.Kind{"cart": cart}})
	if err != nil {
		b.Fatal(err)
	}
	defer m.Close()
	stay := placement.Identity{Kind: "cart", Key: "stays"}
	if _, _, err := client.Place(ctx, stay); err != nil {
		b.Fatal(err)
	}
	number := 0
	for _, stopped := range []bool{false, true} {
		name := "live"
		if stopped {
			name = "stopped"
		}
		b.Run(name, func(b *testing.B) {
			var took []time.Duration
			for range b.N {
				number++
				id := placement.Identity{Kind: "cart", Key: fmt.Sprint("goes-", number)}
				if _, _, err := client.Place(ctx, id); err != nil {
					b.Fatal(err)
				}
				for _, p := range others {
					awaitOwnLease(b, p, stay)
				}
				if stopped {
					_ = others[0].cmd.Process.Signal(syscall.SIGSTOP)
				}
				begin := time.Now()
				err := client.Remove(ctx, id, 0, nil)
				took = append(took, time.Since(begin))
				if stopped {
					_ = others[0].cmd.Process.Signal(syscall.SIGCONT)
				}
				if err != nil {
					b.Fatal(err)
				}
			}
			for _, p := range []int{50, 99, 100} {
				reportPercentile(b, took, p, time.Millisecond, "ms")
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}
